// RUN: partita-opt %s -split-input-file -partita-fuse-pointwise -partita-slice-rows | FileCheck %s

module attributes {dist.row_slice = 4 : i64} {

// The example of the pass's description.
// CHECK-LABEL: func.func @step(
// CHECK-NEXT: %[[X:.*]] = nn.slice %arg0 {sizes = array<i64: 4, 8>, starts = array<i64: 0, 0>
// CHECK-NEXT: %[[H:.*]] = nn.matmul %[[X]], %arg1
// CHECK-NEXT: %[[FIRST:.*]] = nn.matmul %[[X]], %[[H]] {transpose_a}
// CHECK-NEXT: nn.slice %arg0 {sizes = array<i64: 2, 8>, starts = array<i64: 4, 0>
// CHECK-NEXT: nn.matmul
// CHECK-NEXT: %[[SECOND:.*]] = nn.matmul
// CHECK-NEXT: nn.fused(%[[FIRST]], %[[SECOND]] :
// CHECK: arith.addf
func.func @step(%x: tensor<6x8xf32>, %w: tensor<8x64xf32>) -> tensor<8x64xf32> {
  %h = nn.matmul %x, %w : tensor<6x8xf32>, tensor<8x64xf32>
  %dw = nn.matmul %x, %h {transpose_a} : tensor<6x8xf32>, tensor<6x64xf32>
  return %dw : tensor<8x64xf32>
}
}

// -----

module attributes {dist.row_slice = 4 : i64} {

// A sum is rounded once, and is a sum even if it has as many rows as its terms.
// CHECK-LABEL: func.func @square(
// CHECK-COUNT-2: nn.matmul {{.*}} {transpose_a, wide} : tensor<4x8xbf16>, tensor<4x8xbf16>
// CHECK: arith.addf {{.*}} f32
// CHECK-NEXT: arith.truncf
func.func @square(%x: tensor<8x8xbf16>, %w: tensor<8x8xbf16>) -> tensor<8x8xbf16> {
  %h = nn.matmul %x, %w : tensor<8x8xbf16>, tensor<8x8xbf16>
  %dw = nn.matmul %x, %h {transpose_a} : tensor<8x8xbf16>, tensor<8x8xbf16>
  return %dw : tensor<8x8xbf16>
}

// No slice crosses a sample. Each has its own positions of the mask and table.
// CHECK-LABEL: func.func @positions(
// CHECK: nn.dropout_mask {{.*}} start = array<i64: 0, 0, 0>{{.*}} tensor<1x4x8xf32>
// CHECK: nn.dropout_mask {{.*}} start = array<i64: 0, 4, 0>{{.*}} tensor<1x1x8xf32>
// CHECK: nn.dropout_mask {{.*}} start = array<i64: 1, 0, 0>{{.*}} tensor<1x4x8xf32>
// CHECK: nn.dropout_mask {{.*}} start = array<i64: 1, 4, 0>{{.*}} tensor<1x1x8xf32>
// CHECK-NEXT: nn.slice %arg2 {sizes = array<i64: 1, 8>, starts = array<i64: 4, 0>
func.func @positions(%x: tensor<2x5x8xf32>, %w: tensor<8x8xf32>, %table: tensor<5x8xf32>) -> tensor<2x5x8xf32> {
  %h = nn.matmul %x, %w : tensor<2x5x8xf32>, tensor<8x8xf32>
  %m = nn.dropout_mask {ratio = 0.5 : f64, stream = 0 : i64, global_shape = array<i64: 2, 5, 8>, start = array<i64: 0, 0, 0>} : tensor<2x5x8xf32>
  %d = nn.mul %h, %m : tensor<2x5x8xf32>, tensor<2x5x8xf32>
  %y = nn.add %d, %table : tensor<2x5x8xf32>, tensor<5x8xf32>
  return %y : tensor<2x5x8xf32>
}

// Only the operand of the softmax over the rows is joined. The wide tensor is
// computed behind it, from slices that were never copied.
// CHECK-LABEL: func.func @two_regions(
// CHECK: %[[H:.*]] = nn.matmul %{{.*}}, %arg1
// CHECK-NOT: %arg2
// CHECK: nn.concat
// CHECK-NEXT: nn.softmax {{.*}} tensor<6x8xf32>
// CHECK-NEXT: nn.matmul %[[H]], %arg2
// CHECK-NOT: nn.concat
func.func @two_regions(%x: tensor<6x8xf32>, %w: tensor<8x8xf32>, %up: tensor<8x64xf32>) -> tensor<8x64xf32> {
  %h = nn.matmul %x, %w : tensor<6x8xf32>, tensor<8x8xf32>
  %wide = nn.matmul %h, %up : tensor<6x8xf32>, tensor<8x64xf32>
  %q = nn.matmul %h, %w : tensor<6x8xf32>, tensor<8x8xf32>
  %p = nn.softmax %q {axis = 0 : i64} : tensor<6x8xf32>
  %dw = nn.matmul %p, %wide {transpose_a} : tensor<6x8xf32>, tensor<6x64xf32>
  return %dw : tensor<8x64xf32>
}

// Joining the slices of a wide result would double it.
// CHECK-LABEL: func.func @wide_result(
// CHECK-NOT: nn.slice
func.func @wide_result(%x: tensor<6x8xf32>, %w: tensor<8x64xf32>) -> tensor<6x64xf32> {
  %h = nn.matmul %x, %w : tensor<6x8xf32>, tensor<8x64xf32>
  %y = nn.tanh %h : tensor<6x64xf32>
  return %y : tensor<6x64xf32>
}

// CHECK-LABEL: func.func @short_row(
// CHECK-NOT: nn.slice
func.func @short_row(%x: tensor<4x8xf32>, %w: tensor<8x8xf32>) -> tensor<4x8xf32> {
  %h = nn.matmul %x, %w : tensor<4x8xf32>, tensor<8x8xf32>
  %y = nn.tanh %h : tensor<4x8xf32>
  return %y : tensor<4x8xf32>
}

}
