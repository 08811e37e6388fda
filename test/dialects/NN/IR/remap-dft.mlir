// Remaps and Fourier transforms: read back, and one refused module per constraint.
// RUN: partita-opt %s -split-input-file -verify-diagnostics | partita-opt -split-input-file | FileCheck %s

#same = #nn.reach<1, 1, [0, 4, 0, 0]>
// CHECK-LABEL: @round_trip
func.func @round_trip(%x: tensor<4x1xf32>, %t: tensor<17xi32>, %w: tensor<1xf32>) -> tensor<4x1xf32> {
  // CHECK: nn.remap %arg0 by %arg1, %arg2 {axis = 0 : i64, reach = [#nn.reach<1, 1, [0, 4, 0, 0]>]
  %y = nn.remap %x by %t, %w {axis = 0, reach = [#same], starts = array<i64: 0, 0>, transposed_reach = [#same]}
      : (tensor<4x1xf32>, tensor<17xi32>, tensor<1xf32>) -> tensor<4x1xf32>
  // CHECK: nn.dft %{{.*}} : tensor<4x1xf32> -> tensor<3x2xf32>
  %s = nn.dft %y : tensor<4x1xf32> -> tensor<3x2xf32>
  // CHECK: nn.dft %{{.*}} {inverse} : tensor<3x2xf32> -> tensor<4x1xf32>
  %z = nn.dft %s {inverse} : tensor<3x2xf32> -> tensor<4x1xf32>
  return %z : tensor<4x1xf32>
}

// -----

// expected-error @+1 {{the slope of a reach is 1 / 0}}
#reach_c1 = #nn.reach<1, 0, [0, 4, 0, 0]>

// -----

// expected-error @+1 {{a reach needs begin < end and low <= high}}
#reach_c2 = #nn.reach<1, 1, [0, 4, 1, 0]>

// -----

// expected-error @+1 {{with rows below 2^31}}
#reach_c3 = #nn.reach<1, 1, [0, 2147483648, 0, 0]>

// -----

#same = #nn.reach<1, 1, [0, 4, 0, 0]>
func.func @remap_c1(%x: tensor<4x1xf32>, %t: tensor<17xi32>, %w: tensor<1xf32>) {
  // expected-error @+1 {{only along axis 0}}
  %y = nn.remap %x by %t, %w {axis = 0, reach = [#same], starts = array<i64: 0, 0>, transposed_reach = [#same]}
      : (tensor<4x1xf32>, tensor<17xi32>, tensor<1xf32>) -> tensor<4x2xf32>
  return
}

// -----

#same = #nn.reach<1, 1, [0, 4, 0, 0]>
func.func @remap_c2(%x: tensor<4x1xf32>, %t: tensor<17xi32>, %w: tensor<1xf32>) {
  // expected-error @+1 {{needs a reach for each of its 2 sources}}
  %y = nn.remap %x, %x by %t, %w {axis = 0, reach = [#same], starts = array<i64: 0, 0, 0>, transposed_reach = [#same]}
      : (tensor<4x1xf32>, tensor<4x1xf32>, tensor<17xi32>, tensor<1xf32>) -> tensor<4x1xf32>
  return
}

// -----

#same = #nn.reach<1, 1, [0, 4, 0, 0]>
func.func @remap_c3(%x: tensor<4x1xf32>, %t: tensor<17xi32>, %w: tensor<1xf32>) {
  // expected-error @+1 {{has a table of 17 numbers, which lacks the rows}}
  %y = nn.remap %x by %t, %w {axis = 0, reach = [#same], starts = array<i64: 13, 0>, transposed_reach = [#same]}
      : (tensor<4x1xf32>, tensor<17xi32>, tensor<1xf32>) -> tensor<4x1xf32>
  return
}

// -----

func.func @dft_c1(%x: tensor<2x4x2xf32>) {
  // expected-error @+1 {{but for the last two dimensions}}
  %y = nn.dft %x : tensor<2x4x2xf32> -> tensor<3x4x2xf32>
  return
}

// -----

func.func @dft_c2(%x: tensor<4x1xf32>) {
  // expected-error @+1 {{has a signal of 4 x 1 numbers and a spectrum of 4 x 2}}
  %y = nn.dft %x : tensor<4x1xf32> -> tensor<4x2xf32>
  return
}
