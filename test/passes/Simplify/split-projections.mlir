// RUN: partita-opt %s --partita-split-projections | FileCheck %s

// CHECK: @w parameter : tensor<8x2x8xf32> {{.*}}nn.saved_shape = array<i64: 8, 16>
// CHECK: starts = array<i64: 0, 0, 0>
// CHECK: %[[A:.*]] = nn.matmul %arg0, {{.*}} tensor<8x8xf32>
// CHECK: starts = array<i64: 0, 1, 0>
// CHECK: %[[B:.*]] = nn.matmul %arg0, {{.*}} tensor<8x8xf32>
// CHECK: nn.mul %[[A]], %[[B]]
nn.variable @w parameter : tensor<8x16xf32> = dense<1.0> : tensor<8x16xf32>
func.func @forward(%x: tensor<4x8xf32>) -> tensor<4x8xf32> {
  %w = nn.read @w : tensor<8x16xf32>
  %y = nn.matmul %x, %w : tensor<4x8xf32>, tensor<8x16xf32>
  %a = nn.slice %y {starts = array<i64: 0, 0>, sizes = array<i64: 4, 8>, steps = array<i64: 1, 1>} : tensor<4x16xf32>
  %b = nn.slice %y {starts = array<i64: 0, 8>, sizes = array<i64: 4, 8>, steps = array<i64: 1, 1>} : tensor<4x16xf32>
  %z = nn.mul %a, %b : tensor<4x8xf32>, tensor<4x8xf32>
  return %z : tensor<4x8xf32>
}
