// RUN: partita-opt %s -split-input-file -partita-sink-head-views | FileCheck %s

// CHECK: partita.rewrites = "partita-sink-head-views"
// CHECK: nn.layer_norm %arg0
// CHECK: nn.rotary {{.*}} : tensor<2x5x3x8xf32>, tensor<1x5x1x8xf32>
// CHECK-NEXT: nn.transpose
// CHECK-NEXT: return
func.func @forward(%x: tensor<2x5x3x8xf32>, %a: tensor<1x1x5x8xf32>) -> tensor<2x3x5x8xf32> {
  %t = nn.transpose %x {permutation = array<i64: 0, 2, 1, 3>} : tensor<2x5x3x8xf32>
  %n = nn.layer_norm %t {eps = 1.000000e-05 : f64} : (tensor<2x3x5x8xf32>) -> tensor<2x3x5x8xf32>
  %y = nn.rotary %n, %a, %a : tensor<2x3x5x8xf32>, tensor<1x1x5x8xf32>
  return %y : tensor<2x3x5x8xf32>
}

// -----

// CHECK: func.func @forward(
// CHECK-NEXT: nn.rotary %arg0, %arg1, %arg1 {offset = 6 : i64}
// CHECK-NEXT: return
func.func @forward(%x: tensor<5x8xf32>, %a: tensor<5x2xf32>) -> tensor<5x8xf32> {
  %p = nn.slice %x {starts = array<i64: 0, 0>, sizes = array<i64: 5, 6>, steps = array<i64: 1, 1>} : tensor<5x8xf32>
  %s = nn.slice %x {starts = array<i64: 0, 6>, sizes = array<i64: 5, 2>, steps = array<i64: 1, 1>} : tensor<5x8xf32>
  %r = nn.rotary %s, %a, %a : tensor<5x2xf32>, tensor<5x2xf32>
  %y = nn.concat %p, %r {axis = 1 : i64} : tensor<5x6xf32>, tensor<5x2xf32>
  return %y : tensor<5x8xf32>
}

// -----

// Features that change places are copied.
// CHECK-NOT: partita.rewrites
// CHECK: nn.concat
func.func @forward(%x: tensor<5x8xf32>, %a: tensor<5x2xf32>) -> tensor<5x8xf32> {
  %p = nn.slice %x {starts = array<i64: 0, 0>, sizes = array<i64: 5, 6>, steps = array<i64: 1, 1>} : tensor<5x8xf32>
  %s = nn.slice %x {starts = array<i64: 0, 6>, sizes = array<i64: 5, 2>, steps = array<i64: 1, 1>} : tensor<5x8xf32>
  %r = nn.rotary %s, %a, %a : tensor<5x2xf32>, tensor<5x2xf32>
  %y = nn.concat %r, %p {axis = 1 : i64} : tensor<5x2xf32>, tensor<5x6xf32>
  return %y : tensor<5x8xf32>
}

// -----

// y[..., 2:] = a; y[..., :2] = b
// CHECK: func.func @forward(
// CHECK-NEXT: nn.concat %arg1, %arg0 {axis = 3 : i64}
// CHECK-NEXT: return
!part = tensor<2x3x5x2xf32>
!rows = tensor<4x3x5x2xf32>
func.func @forward(%a: !part, %b: !part, %empty: !rows) -> tensor<2x3x5x4xf32> {
  %i = nn.constant dense<[0, 1, 0, 1]> : tensor<4xi64>
  %high = nn.constant dense<[[[[false]]], [[[false]]], [[[true]]], [[[true]]]]> : tensor<4x1x1x1xi1>
  %low = nn.constant dense<[[[[true]]], [[[true]]], [[[false]]], [[[false]]]]> : tensor<4x1x1x1xi1>
  %0 = nn.transpose %a {permutation = array<i64: 3, 1, 2, 0>} : !part
  %1 = nn.gather %0, %i {axis = 0 : i64, limit = 2 : i64} : !part, tensor<4xi64>
  %2 = nn.select %high, %1, %empty : tensor<4x1x1x1xi1>, !rows, !rows
  %3 = nn.transpose %2 {permutation = array<i64: 3, 1, 2, 0>} : !rows
  %4 = nn.transpose %3 {permutation = array<i64: 3, 1, 2, 0>} : tensor<2x3x5x4xf32>
  %5 = nn.transpose %b {permutation = array<i64: 3, 1, 2, 0>} : !part
  %6 = nn.gather %5, %i {axis = 0 : i64, limit = 2 : i64} : !part, tensor<4xi64>
  %7 = nn.select %low, %6, %4 : tensor<4x1x1x1xi1>, !rows, !rows
  %y = nn.transpose %7 {permutation = array<i64: 3, 1, 2, 0>} : !rows
  return %y : tensor<2x3x5x4xf32>
}
