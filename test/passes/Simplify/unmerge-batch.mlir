// RUN: partita-opt %s --partita-unmerge-batch | FileCheck %s

// CHECK: partita.rewrites = "partita-unmerge-batch"
// CHECK: func.func
// CHECK-NEXT: %[[T:.*]] = nn.transpose %arg0 {permutation = array<i64: 0, 1, 3, 2>}
// CHECK-NEXT: return %[[T]]
func.func @forward(%k: tensor<4x2x5x3xf32> {nn.batch_dim = 0 : i64}) -> tensor<4x2x3x5xf32> {
  %0 = nn.reshape %k : tensor<4x2x5x3xf32> -> tensor<8x5x3xf32>
  %1 = nn.transpose %0 {permutation = array<i64: 0, 2, 1>} : tensor<8x5x3xf32>
  %2 = nn.reshape %1 : tensor<8x3x5xf32> -> tensor<4x2x3x5xf32>
  return %2 : tensor<4x2x3x5xf32>
}
