// RUN: partita-opt %s -split-input-file -partita-fuse-pointwise -partita-chunk-inference=min-bytes=16384 | FileCheck %s
// RUN: partita-opt %s -split-input-file -partita-fuse-pointwise -partita-chunk-inference | FileCheck %s --check-prefix=SMALL

// SMALL-NOT: {{nn.slice|host_buffer}}

// The example of the pass's description.
// CHECK-LABEL: func.func @eval(
// CHECK-COUNT-2: nn.matmul {{.*}} tensor<1x8xf32>
// CHECK: nn.concat
func.func @step(%x: tensor<4x8xf32>) -> tensor<4x8xf32> attributes {spmd.phase = #spmd.phase<step>} {
  return %x : tensor<4x8xf32>
}
func.func @eval(%x: tensor<2x8xf32>, %w: tensor<8x4096xf32>, %t: tensor<2xi64>) -> tensor<2xf32> attributes {spmd.phase = #spmd.phase<eval>} {
  %z = nn.matmul %x, %w : tensor<2x8xf32>, tensor<8x4096xf32>
  %l = nn.cross_entropy %z, %t {axis = 1 : i64} : tensor<2x4096xf32>, tensor<2xi64>
  return %l : tensor<2xf32>
}

// -----

// Training holds 30720 bytes, so a chunk of logits may have 7680.
func.func @step(%x: tensor<15x8xf32>, %w: tensor<8x512xf32>) -> tensor<15x512xf32> attributes {spmd.phase = #spmd.phase<step>} {
  %y = nn.matmul %x, %w : tensor<15x8xf32>, tensor<8x512xf32>
  return %y : tensor<15x512xf32>
}

// Batch and sequence are the rows. Both copies of the logits count, which
// makes chunks of two rows and a last one of one.
// CHECK-LABEL: func.func @eval(
// CHECK: %[[X:.*]] = nn.slice %{{.*}} {sizes = array<i64: 2, 8>, starts = array<i64: 0, 0>
// CHECK-NEXT: %[[Z:.*]] = nn.matmul %[[X]], %arg1
// CHECK-NEXT: %[[CAPPED:.*]] = nn.fused(%[[Z]] : tensor<2x512xf32>)
// CHECK: %[[T:.*]] = nn.slice %{{.*}} {sizes = array<i64: 2>, starts = array<i64: 0>
// CHECK-NEXT: nn.cross_entropy %[[CAPPED]], %[[T]] {axis = 1 : i64}
// CHECK-NEXT: nn.correct %[[CAPPED]], %[[T]] {axis = 1 : i64}
// CHECK-COUNT-6: nn.matmul {{.*}} tensor<2x8xf32>
// CHECK: nn.slice %{{.*}} {sizes = array<i64: 1, 8>, starts = array<i64: 14, 0>
// CHECK: %[[ALL:.*]] = nn.concat
// CHECK-NEXT: %[[L:.*]] = nn.reshape %[[ALL]] : tensor<15xf32> -> tensor<3x5xf32>
// CHECK: return %[[L]],
func.func @eval(%x: tensor<3x5x8xf32>, %w: tensor<8x512xf32>, %t: tensor<3x5xi64>) -> (tensor<3x5xf32>, tensor<3x5xf32>) attributes {spmd.phase = #spmd.phase<eval>} {
  %z = nn.matmul %x, %w : tensor<3x5x8xf32>, tensor<8x512xf32>
  %c = nn.tanh %z : tensor<3x5x512xf32>
  %l = nn.cross_entropy %c, %t {axis = 2 : i64} : tensor<3x5x512xf32>, tensor<3x5xi64>
  %h = nn.correct %c, %t {axis = 2 : i64} : tensor<3x5x512xf32>, tensor<3x5xi64>
  return %l, %h : tensor<3x5xf32>, tensor<3x5xf32>
}

// Each chunk leaves for the host before the next is computed.
// CHECK-LABEL: func.func @predict(
// CHECK: %[[Z:.*]] = nn.matmul {{.*}} tensor<4x8xf32>
// CHECK-NEXT: %[[FIRST:.*]] = nn.reshape %[[Z]]
// CHECK-COUNT-3: nn.matmul
// CHECK: %[[ALL:.*]] = nn.concat %[[FIRST]], {{.*}} {axis = 0 : i64, host_buffer = 0 : i64}
// CHECK-NEXT: %[[Y:.*]] = nn.reshape %[[ALL]] : tensor<15x512xf32> -> tensor<3x5x512xf32>
// CHECK-NEXT: return %[[Y]], %arg0
func.func @predict(%x: tensor<3x5x8xf32>, %w: tensor<8x512xf32>) -> (tensor<3x5x512xf32>, tensor<3x5x8xf32>) attributes {spmd.phase = #spmd.phase<predict>} {
  %z = nn.matmul %x, %w : tensor<3x5x8xf32>, tensor<8x512xf32>
  return %z, %x : tensor<3x5x512xf32>, tensor<3x5x8xf32>
}

// -----

// Nothing is chunked where training needs more memory anyway.
func.func @step(%x: tensor<32x8xf32>, %w: tensor<8x512xf32>) -> tensor<32x512xf32> attributes {spmd.phase = #spmd.phase<step>} {
  %y = nn.matmul %x, %w : tensor<32x8xf32>, tensor<8x512xf32>
  return %y : tensor<32x512xf32>
}

// CHECK-LABEL: func.func @fits(
// CHECK-NEXT: nn.matmul %arg0, %arg1
// CHECK-NEXT: nn.cross_entropy
func.func @fits(%x: tensor<16x8xf32>, %w: tensor<8x512xf32>, %t: tensor<16xi64>) -> tensor<16xf32> attributes {spmd.phase = #spmd.phase<eval>} {
  %z = nn.matmul %x, %w : tensor<16x8xf32>, tensor<8x512xf32>
  %l = nn.cross_entropy %z, %t {axis = 1 : i64} : tensor<16x512xf32>, tensor<16xi64>
  return %l : tensor<16xf32>
}

// A softmax over the rows needs them all.
// CHECK-LABEL: func.func @rows_are_coupled(
// CHECK-NEXT: nn.matmul %arg0, %arg1
// CHECK-NEXT: nn.softmax
func.func @rows_are_coupled(%x: tensor<64x8xf32>, %w: tensor<8x512xf32>, %t: tensor<64xi64>) -> tensor<64xf32> attributes {spmd.phase = #spmd.phase<eval>} {
  %z = nn.matmul %x, %w : tensor<64x8xf32>, tensor<8x512xf32>
  %p = nn.softmax %z {axis = 0 : i64} : tensor<64x512xf32>
  %l = nn.cross_entropy %p, %t {axis = 1 : i64} : tensor<64x512xf32>, tensor<64xi64>
  return %l : tensor<64xf32>
}

// The rows of a convolution are its samples.
// CHECK-LABEL: func.func @images(
// CHECK: nn.slice %arg0 {sizes = array<i64: 1, 1, 16, 16>, starts = array<i64: 0, 0, 0, 0>
// CHECK-NEXT: nn.conv
// CHECK-NEXT: nn.reduce
// CHECK-NEXT: nn.slice %arg0 {sizes = array<i64: 1, 1, 16, 16>, starts = array<i64: 1, 0, 0, 0>
func.func @images(%x: tensor<2x1x16x16xf32>, %w: tensor<32x1x1x1xf32>) -> tensor<2x32xf32> attributes {spmd.phase = #spmd.phase<eval>} {
  %y = nn.conv %x, %w {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<2x1x16x16xf32>, tensor<32x1x1x1xf32>
  %s = nn.reduce sum %y {axes = array<i64: 2, 3>} : tensor<2x32x16x16xf32>
  return %s : tensor<2x32xf32>
}
