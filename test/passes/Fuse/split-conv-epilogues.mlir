// RUN: partita-opt %s --split-input-file --partita-propagate-layouts=gpus=true --partita-split-conv-epilogues --partita-fuse-pointwise | FileCheck %s

// CHECK-LABEL: @predict
// CHECK: nn.conv %{{[^,]*}}, %arg1 {
// CHECK-NOT: wide
// CHECK: return
func.func @predict(%x: tensor<2x4x5xbf16>, %w: tensor<8x4x1xbf16>, %b: tensor<8xf32>) -> tensor<2x8x5xf32> {
  %y = nn.conv %x, %w bias %b {strides = array<i64: 1>, dilations = array<i64: 1>, pads = array<i64: 0, 0>, wide} : tensor<2x4x5xbf16>, tensor<8x4x1xbf16>, tensor<8xf32>
  return %y : tensor<2x8x5xf32>
}

// -----

// One loop upcasts, adds the bias and rectifies.
// CHECK-LABEL: @halves
// CHECK: %[[Y:.*]] = nn.conv %{{[^,]*}}, %arg1 {channels_last
// CHECK-NOT: wide
// CHECK: nn.fused{{.*}}%[[Y]]
// CHECK: arith.extf
// CHECK-NEXT: arith.addf
// CHECK-NOT: nn.fused
func.func @halves(%x: tensor<2x4x5xbf16>, %w: tensor<8x4x1xbf16>, %b: tensor<8xf32>) -> tensor<2x8x5xf32> {
  %y = nn.conv %x, %w bias %b {strides = array<i64: 1>, dilations = array<i64: 1>, pads = array<i64: 0, 0>, wide} : tensor<2x4x5xbf16>, tensor<8x4x1xbf16>, tensor<8xf32>
  %r = nn.relu %y : tensor<2x8x5xf32>
  return %r : tensor<2x8x5xf32>
}

// CHECK-LABEL: @floats
// CHECK-NEXT: nn.conv %arg0, %arg1 {dilations
// CHECK-NEXT: tensor<1x32x1xf32>
func.func @floats(%x: tensor<2x32x5xf32>, %w: tensor<32x32x1xf32>, %b: tensor<32xf32>) -> tensor<2x32x5xf32> {
  %y = nn.conv %x, %w bias %b {strides = array<i64: 1>, dilations = array<i64: 1>, pads = array<i64: 0, 0>} : tensor<2x32x5xf32>, tensor<32x32x1xf32>, tensor<32xf32>
  return %y : tensor<2x32x5xf32>
}
