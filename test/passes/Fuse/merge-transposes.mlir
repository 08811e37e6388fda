// RUN: partita-opt %s -split-input-file -partita-merge-transposes | FileCheck %s

// CHECK-LABEL: func.func @predict(
// CHECK-NEXT: nn.reshape %arg0
// CHECK-NEXT: nn.transpose %{{.*}} {permutation = array<i64: 1, 0, 2>} : tensor<12x2x8xf32>
// CHECK-NEXT: nn.reshape
// CHECK-NEXT: return
func.func @predict(%x: tensor<4x6x8xf32>) -> tensor<2x4x3x8xf32> {
  %0 = nn.transpose %x {permutation = array<i64: 2, 0, 1>} : tensor<4x6x8xf32>
  %1 = nn.reshape %0 : tensor<8x4x6xf32> -> tensor<8x4x3x2xf32>
  %2 = nn.transpose %1 {permutation = array<i64: 3, 1, 2, 0>} : tensor<8x4x3x2xf32>
  return %2 : tensor<2x4x3x8xf32>
}

// -----

// CHECK-LABEL: func.func @undone(
// CHECK-NEXT: nn.reshape %arg0
// CHECK-NEXT: return
func.func @undone(%x: tensor<6x8xf32>) -> tensor<2x3x8xf32> {
  %0 = nn.transpose %x {permutation = array<i64: 1, 0>} : tensor<6x8xf32>
  %1 = nn.reshape %0 : tensor<8x6xf32> -> tensor<8x2x3xf32>
  %2 = nn.transpose %1 {permutation = array<i64: 1, 2, 0>} : tensor<8x2x3xf32>
  return %2 : tensor<2x3x8xf32>
}

// -----

// CHECK-LABEL: func.func @indivisible(
// CHECK-COUNT-2: nn.transpose
func.func @indivisible(%x: tensor<2x3xf32>) -> tensor<3x2xf32> {
  %0 = nn.transpose %x {permutation = array<i64: 1, 0>} : tensor<2x3xf32>
  %1 = nn.reshape %0 : tensor<3x2xf32> -> tensor<2x3xf32>
  %2 = nn.transpose %1 {permutation = array<i64: 1, 0>} : tensor<2x3xf32>
  return %2 : tensor<3x2xf32>
}

// -----

// CHECK-LABEL: func.func @shared(
// CHECK-COUNT-2: nn.transpose
func.func @shared(%x: tensor<2x3xf32>) -> (tensor<3x2xf32>, tensor<2x3xf32>) {
  %0 = nn.transpose %x {permutation = array<i64: 1, 0>} : tensor<2x3xf32>
  %1 = nn.transpose %0 {permutation = array<i64: 1, 0>} : tensor<3x2xf32>
  return %0, %1 : tensor<3x2xf32>, tensor<2x3xf32>
}
