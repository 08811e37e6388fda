// RUN: partita-opt %s -split-input-file -partita-mark-hidden-matrices | FileCheck %s

// CHECK: nn.variable @hidden {{.*}} {partita.hidden_matrices = 1 : i64}
// CHECK-NOT: hidden_matrices
nn.variable @hidden parameter : tensor<4x4xf32> = dense<1.0> : tensor<4x4xf32>
nn.variable @head parameter : tensor<4x2xf32> = dense<1.0> : tensor<4x2xf32>
func.func @forward(%x: tensor<8x4xf32>) -> tensor<8x2xf32> {
  %v = nn.read @hidden : tensor<4x4xf32>
  %w = nn.read @head : tensor<4x2xf32>
  %h = nn.matmul %x, %v : tensor<8x4xf32>, tensor<4x4xf32>
  %y = nn.matmul %h, %w : tensor<8x4xf32>, tensor<4x2xf32>
  return %y : tensor<8x2xf32>
}
