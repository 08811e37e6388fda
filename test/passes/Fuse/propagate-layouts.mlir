// RUN: partita-opt %s -split-input-file -partita-propagate-layouts | FileCheck %s

// CHECK-LABEL: func.func @predict(
// CHECK-NEXT: nn.transpose %arg0 {permutation = array<i64: 0, 2, 3, 1>}
// CHECK-NEXT: nn.conv {{.*}} {channels_last,
// CHECK-NEXT: nn.relu %{{.*}} : tensor<2x5x5x16xf32>
// CHECK-NEXT: nn.conv {{.*}} {channels_last,
// CHECK-NEXT: nn.transpose %{{.*}} {permutation = array<i64: 0, 3, 1, 2>}
// CHECK-NEXT: return
func.func @predict(%x: tensor<2x16x5x5xf32>, %w: tensor<16x16x1x1xf32>) -> tensor<2x16x5x5xf32> {
  %a = nn.conv %x, %w {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<2x16x5x5xf32>, tensor<16x16x1x1xf32>
  %r = nn.relu %a : tensor<2x16x5x5xf32>
  %y = nn.conv %r, %w {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<2x16x5x5xf32>, tensor<16x16x1x1xf32>
  return %y : tensor<2x16x5x5xf32>
}

// -----

// Channel vectors are reshaped, and a sum keeps naming the loop that is split.
// CHECK-LABEL: func.func @statistics(
// CHECK: %[[Y:.*]] = nn.conv
// CHECK-NOT: nn.transpose
// CHECK: nn.mul %[[Y]], %{{.*}} : tensor<2x5x4x16xf32>, tensor<1x1x1x16xf32>
// CHECK-NEXT: nn.reduce sum %{{.*}} {axes = array<i64: 0, 1, 2>, spmd.split = #dist.split<d1 = [a]>}
// CHECK-NEXT: return
func.func @statistics(%x: tensor<2x17x5x4xf32>, %w: tensor<16x17x1x1xf32>, %g: tensor<16x1x1xf32>) -> tensor<16xf32> {
  %a = nn.conv %x, %w {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<2x17x5x4xf32>, tensor<16x17x1x1xf32>
  %b = nn.mul %a, %g : tensor<2x16x5x4xf32>, tensor<16x1x1xf32>
  %y = nn.reduce sum %b {axes = array<i64: 0, 2, 3>, spmd.split = #dist.split<d2 = [a]>} : tensor<2x16x5x4xf32>
  return %y : tensor<16xf32>
}

// -----

// The patches of a vision transformer are tokens as they lie.
// CHECK-LABEL: func.func @patches(
// CHECK: %[[Y:.*]] = nn.conv
// CHECK-NEXT: %[[TOKENS:.*]] = nn.reshape %[[Y]] : tensor<2x5x4x16xf32> -> tensor<2x20x16xf32>
// CHECK-NEXT: return %[[TOKENS]]
func.func @patches(%x: tensor<2x17x5x4xf32>, %w: tensor<16x17x1x1xf32>) -> tensor<2x20x16xf32> {
  %a = nn.conv %x, %w {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<2x17x5x4xf32>, tensor<16x17x1x1xf32>
  %b = nn.reshape %a : tensor<2x16x5x4xf32> -> tensor<2x16x20xf32>
  %y = nn.transpose %b {permutation = array<i64: 0, 2, 1>} : tensor<2x16x20xf32>
  return %y : tensor<2x20x16xf32>
}

// -----

// CHECK-LABEL: func.func @few_channels(
// CHECK-NOT: channels_last
func.func @few_channels(%x: tensor<2x3x5x4xf32>, %w: tensor<8x3x1x1xf32>) -> tensor<2x8x5x4xf32> {
  %y = nn.conv %x, %w {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<2x3x5x4xf32>, tensor<8x3x1x1xf32>
  return %y : tensor<2x8x5x4xf32>
}

// -----

// The gradient of a nearest upsampling sums voxels with their channels last.
// CHECK-LABEL: func.func @upsampling_gradient(
// CHECK: nn.conv
// CHECK-NEXT: nn.reshape {{.*}} -> tensor<1x2x2x2x2x16xf32>
// CHECK-NEXT: nn.reduce sum %{{.*}} {axes = array<i64: 4>}
// CHECK-NEXT: nn.conv
func.func @upsampling_gradient(%x: tensor<1x16x2x2x4xf32>, %w: tensor<16x16x1x1x1xf32>) -> tensor<1x16x2x2x2xf32> {
  %a = nn.conv %x, %w {strides = array<i64: 1, 1, 1>, dilations = array<i64: 1, 1, 1>, pads = array<i64: 0, 0, 0, 0, 0, 0>} : tensor<1x16x2x2x4xf32>, tensor<16x16x1x1x1xf32>
  %b = nn.reshape %a : tensor<1x16x2x2x4xf32> -> tensor<1x16x2x2x2x2xf32>
  %c = nn.reduce sum %b {axes = array<i64: 5>} : tensor<1x16x2x2x2x2xf32>
  %y = nn.conv %c, %w {strides = array<i64: 1, 1, 1>, dilations = array<i64: 1, 1, 1>, pads = array<i64: 0, 0, 0, 0, 0, 0>} : tensor<1x16x2x2x2xf32>, tensor<16x16x1x1x1xf32>
  return %y : tensor<1x16x2x2x2xf32>
}

// -----

// A split attention weighs and adds groups of channels.
// CHECK-LABEL: func.func @sum_of_groups(
// CHECK: nn.conv
// CHECK-NOT: nn.transpose
// CHECK: nn.mul {{.*}} tensor<2x5x4x2x16xf32>
// CHECK-NEXT: nn.reduce sum %{{.*}} {axes = array<i64: 3>}
// CHECK-NEXT: nn.conv
func.func @sum_of_groups(%x: tensor<2x16x5x4xf32>, %w: tensor<32x16x1x1xf32>, %gate: tensor<2x2x16x1x1xf32>) -> tensor<2x32x5x4xf32> {
  %a = nn.conv %x, %w {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<2x16x5x4xf32>, tensor<32x16x1x1xf32>
  %b = nn.reshape %a : tensor<2x32x5x4xf32> -> tensor<2x2x16x5x4xf32>
  %c = nn.mul %b, %gate : tensor<2x2x16x5x4xf32>, tensor<2x2x16x1x1xf32>
  %d = nn.reduce sum %c {axes = array<i64: 1>} : tensor<2x2x16x5x4xf32>
  %y = nn.conv %d, %w {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<2x16x5x4xf32>, tensor<32x16x1x1xf32>
  return %y : tensor<2x32x5x4xf32>
}

// -----

// CHECK-LABEL: func.func @channel_shuffle(
// CHECK: nn.conv
// CHECK-NEXT: nn.reshape
// CHECK-NEXT: nn.transpose %{{.*}} {permutation = array<i64: 0, 1, 2, 4, 3>}
// CHECK-NEXT: nn.reshape
// CHECK-NEXT: nn.conv
func.func @channel_shuffle(%x: tensor<2x16x5x4xf32>, %w: tensor<16x16x1x1xf32>) -> tensor<2x16x5x4xf32> {
  %a = nn.conv %x, %w {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<2x16x5x4xf32>, tensor<16x16x1x1xf32>
  %b = nn.reshape %a : tensor<2x16x5x4xf32> -> tensor<2x2x8x5x4xf32>
  %c = nn.transpose %b {permutation = array<i64: 0, 2, 1, 3, 4>} : tensor<2x2x8x5x4xf32>
  %d = nn.reshape %c : tensor<2x8x2x5x4xf32> -> tensor<2x16x5x4xf32>
  %y = nn.conv %d, %w {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<2x16x5x4xf32>, tensor<16x16x1x1xf32>
  return %y : tensor<2x16x5x4xf32>
}
