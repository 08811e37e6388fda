// RUN: partita-opt %s -split-input-file -verify-diagnostics

func.func @f(%w: tensor<12x4xf32>, %x: tensor<2x3x12xf32>) {
  // expected-error @below {{gates must be a permutation}}
  %y:4 = nn.recurrent %w, %x {gates = array<i64: 0, 1, 3>} : (tensor<12x4xf32>, tensor<2x3x12xf32>) -> (tensor<2x3x4xf32>, tensor<2x3x4xf32>, tensor<2x3x16xf32>, tensor<2x4xf32>)
  return
}

// -----

func.func @f(%w: tensor<12x4xf32>, %x: tensor<2x3x12xf32>) {
  // expected-error @below {{has relu only with one gate}}
  %y:4 = nn.recurrent %w, %x {gates = array<i64: 0, 1, 2>, relu} : (tensor<12x4xf32>, tensor<2x3x12xf32>) -> (tensor<2x3x4xf32>, tensor<2x3x4xf32>, tensor<2x3x16xf32>, tensor<2x4xf32>)
  return
}

// -----

func.func @f(%w: tensor<12x4xf32>, %x: tensor<2x3x12xf32>) {
  // expected-error @below {{has a cell exactly if it has four gates}}
  %y:4 = nn.recurrent %w, %x {gates = array<i64: 0, 1, 2, 3>} : (tensor<12x4xf32>, tensor<2x3x12xf32>) -> (tensor<2x3x4xf32>, tensor<2x3x4xf32>, tensor<2x3x16xf32>, tensor<2x4xf32>)
  return
}

// -----

func.func @f(%w: tensor<4x12xf32>, %x: tensor<2x3x12xf32>) {
  // expected-error @below {{expected [12, 4]}}
  %y:4 = nn.recurrent %w, %x {gates = array<i64: 0, 1, 2>} : (tensor<4x12xf32>, tensor<2x3x12xf32>) -> (tensor<2x3x4xf32>, tensor<2x3x4xf32>, tensor<2x3x16xf32>, tensor<2x4xf32>)
  return
}

// -----

func.func @f(%x: tensor<2x6x4xf32>, %g: tensor<6xf32>) {
  // expected-error @below {{cannot cut 6 channels into groups of 4}}
  %y = nn.group_norm %x, %g, %g {eps = 0.1 : f64, group_size = 4 : i64} : tensor<2x6x4xf32>, tensor<6xf32>
  return
}

// -----

func.func @f(%x: tensor<2x4x6xf32>) {
  // expected-error @below {{expected [2, 6]}}
  %y = nn.group_mean %x {channels_last, group_size = 2 : i64, scale = 0.125 : f64} : (tensor<2x4x6xf32>) -> tensor<2x4xf32>
  return
}
