// RUN: partita-opt %s -split-input-file --partita-remap-indices | FileCheck %s

// A roll has a second source for the row that wraps around.
// CHECK: partita.rewrites = {{.*}}remap-indices
// CHECK: nn.remap %arg0, %arg0 by
// CHECK-SAME: reach = [#nn.reach<1, 1, [1, 8, -1, -1]>, #nn.reach<1, 1, [0, 1, 7, 7]>]
// CHECK-NOT: nn.concat
func.func @forward(%x: tensor<2x8xf32> {nn.batch_dim = 0 : i64}) -> tensor<2x8xf32> {
  %a = nn.slice %x {starts = array<i64: 0, 7>, sizes = array<i64: 2, 1>, steps = array<i64: 1, 1>} : tensor<2x8xf32>
  %b = nn.slice %x {starts = array<i64: 0, 0>, sizes = array<i64: 2, 7>, steps = array<i64: 1, 1>} : tensor<2x8xf32>
  %y = nn.concat %a, %b {axis = 1 : i64} : tensor<2x1xf32>, tensor<2x7xf32>
  return %y : tensor<2x8xf32>
}

// -----

// Samples stay where they are.
// CHECK-LABEL: func @forward(%arg0: tensor<8x2xf32>
// CHECK-NOT: nn.remap
// CHECK: nn.concat
func.func @forward(%x: tensor<8x2xf32> {nn.batch_dim = 0 : i64}) -> tensor<8x2xf32> {
  %a = nn.slice %x {starts = array<i64: 7, 0>, sizes = array<i64: 1, 2>, steps = array<i64: 1, 1>} : tensor<8x2xf32>
  %b = nn.slice %x {starts = array<i64: 0, 0>, sizes = array<i64: 7, 2>, steps = array<i64: 1, 1>} : tensor<8x2xf32>
  %y = nn.concat %a, %b {axis = 0 : i64} : tensor<1x2xf32>, tensor<7x2xf32>
  return %y : tensor<8x2xf32>
}

// -----

// CHECK-LABEL: func @forward(%arg0: tensor<2x16xf32>
// CHECK: nn.remap %arg0 by
// CHECK-NOT: nn.gather
func.func @forward(%x: tensor<2x16xf32> {nn.batch_dim = 0 : i64}) -> tensor<2x16xf32> {
  %i = nn.constant dense<[1, 0, 3, 2, 5, 4, 7, 6, 9, 8, 11, 10, 13, 12, 15, 14]> : tensor<16xi64>
  %y = nn.gather %x, %i {axis = 1, limit = 16} : tensor<2x16xf32>, tensor<16xi64>
  return %y : tensor<2x16xf32>
}
