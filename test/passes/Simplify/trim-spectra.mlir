// RUN: partita-opt %s -split-input-file --partita-trim-spectra | FileCheck %s

// CHECK: nn.dft %arg0 : tensor<2x16x1xf32> -> tensor<2x3x2xf32>
func.func @forward(%x: tensor<2x16x1xf32>) -> tensor<2x3x2xf32> {
  %s = nn.dft %x : tensor<2x16x1xf32> -> tensor<2x9x2xf32>
  %y = nn.slice %s {starts = array<i64: 0, 0, 0>,
      sizes = array<i64: 2, 3, 2>, steps = array<i64: 1, 1, 1>}
      : tensor<2x9x2xf32>
  return %y : tensor<2x3x2xf32>
}

// -----

// The transforms along the other axis see three bins of nine.
// CHECK-LABEL: @forward(%arg0: tensor<4x16x1xf32>)
// CHECK: nn.dft %arg0 : tensor<4x16x1xf32> -> tensor<4x3x2xf32>
// CHECK: nn.dft %{{.*}} : tensor<3x4x2xf32> -> tensor<3x4x2xf32>
// CHECK: nn.dft %{{.*}} {inverse} : tensor<3x4x2xf32> -> tensor<3x4x2xf32>
// CHECK: nn.dft %{{.*}} {inverse} : tensor<4x3x2xf32> -> tensor<4x16x1xf32>
func.func @forward(%x: tensor<4x16x1xf32>) -> tensor<4x16x1xf32> {
  %0 = nn.dft %x : tensor<4x16x1xf32> -> tensor<4x9x2xf32>
  %1 = nn.transpose %0 {permutation = array<i64: 1, 0, 2>} : tensor<4x9x2xf32>
  %2 = nn.dft %1 : tensor<9x4x2xf32> -> tensor<9x4x2xf32>
  %3 = nn.slice %2 {starts = array<i64: 0, 0, 0>, sizes = array<i64: 3, 2, 2>, steps = array<i64: 1, 1, 1>} : tensor<9x4x2xf32>
  %4 = nn.pad %3 {low = array<i64: 0, 0, 0>, interior = array<i64: 0, 0, 0>, high = array<i64: 6, 2, 0>} : tensor<3x2x2xf32>
  %5 = nn.dft %4 {inverse} : tensor<9x4x2xf32> -> tensor<9x4x2xf32>
  %6 = nn.transpose %5 {permutation = array<i64: 1, 0, 2>} : tensor<9x4x2xf32>
  %7 = nn.dft %6 {inverse} : tensor<4x9x2xf32> -> tensor<4x16x1xf32>
  return %7 : tensor<4x16x1xf32>
}

// -----

// One user reads all bins, and a padding of ones is no tail of zeros.
// CHECK-LABEL: @forward(%arg0: tensor<2x16x1xf32>)
// CHECK: nn.dft %arg0 : tensor<2x16x1xf32> -> tensor<2x9x2xf32>
// CHECK: {inverse} : tensor<2x9x2xf32>
func.func @forward(%x: tensor<2x16x1xf32>) -> (tensor<2x16x1xf32>, tensor<2x9x2xf32>) {
  %0 = nn.dft %x : tensor<2x16x1xf32> -> tensor<2x9x2xf32>
  %1 = nn.slice %0 {starts = array<i64: 0, 0, 0>, sizes = array<i64: 2, 3, 2>, steps = array<i64: 1, 1, 1>} : tensor<2x9x2xf32>
  %2 = nn.pad %1 {low = array<i64: 0, 0, 0>, interior = array<i64: 0, 0, 0>, high = array<i64: 0, 6, 0>, value = 1.0} : tensor<2x3x2xf32>
  %3 = nn.dft %2 {inverse} : tensor<2x9x2xf32> -> tensor<2x16x1xf32>
  return %3, %0 : tensor<2x16x1xf32>, tensor<2x9x2xf32>
}
