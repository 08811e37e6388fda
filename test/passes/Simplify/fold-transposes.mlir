// RUN: partita-opt %s --partita-fold-transposes | FileCheck %s

// CHECK: %[[W:.*]] = nn.read @w
// CHECK-NEXT: nn.matmul %arg0, %[[W]] {transpose_b}
nn.variable @w parameter : tensor<3x8xf32> = dense<1.0> : tensor<3x8xf32>
func.func @forward(%x: tensor<4x8xf32>) -> tensor<4x3xf32> {
  %w = nn.read @w : tensor<3x8xf32>
  %t = nn.transpose %w {permutation = array<i64: 1, 0>} : tensor<3x8xf32>
  %y = nn.matmul %x, %t : tensor<4x8xf32>, tensor<8x3xf32>
  return %y : tensor<4x3xf32>
}
