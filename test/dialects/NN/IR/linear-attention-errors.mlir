// RUN: partita-opt %s -split-input-file -verify-diagnostics

func.func @f(%q: tensor<2x9x3x4xf32>, %v: tensor<2x9x4x3xf32>, %g: tensor<2x9x4xf32>) {
  // expected-error @below {{has 4 heads, expected a multiple of 3}}
  %y:2 = nn.linear_attention %q, %q, %v decay %g beta %g : (tensor<2x9x3x4xf32>, tensor<2x9x3x4xf32>, tensor<2x9x4x3xf32>, tensor<2x9x4xf32>, tensor<2x9x4xf32>) -> (tensor<2x9x4x3xf32>, tensor<2x4x1x3x4xf32>)
  return
}

// -----

func.func @f(%q: tensor<2x9x2x4xf32>, %v: tensor<2x9x4x3xf32>, %g: tensor<2x9x2xf32>) {
  // expected-error @below {{expected [2, 9, 4]}}
  %y:2 = nn.linear_attention %q, %q, %v decay %g beta %g : (tensor<2x9x2x4xf32>, tensor<2x9x2x4xf32>, tensor<2x9x4x3xf32>, tensor<2x9x2xf32>, tensor<2x9x2xf32>) -> (tensor<2x9x4x3xf32>, tensor<2x4x1x3x4xf32>)
  return
}

// -----

func.func @f(%q: tensor<2x9x2x4xf32>, %v: tensor<2x9x4x3xf32>, %g: tensor<2x9x4xf32>) {
  // expected-error @below {{expected [2, 4, 1, 3, 4]}}
  %y:2 = nn.linear_attention %q, %q, %v decay %g beta %g : (tensor<2x9x2x4xf32>, tensor<2x9x2x4xf32>, tensor<2x9x4x3xf32>, tensor<2x9x4xf32>, tensor<2x9x4xf32>) -> (tensor<2x9x4x3xf32>, tensor<2x4x2x3x4xf32>)
  return
}

// -----

func.func @f(%q: tensor<2x9x2x4xbf16>, %v: tensor<2x9x4x3xf32>, %g: tensor<2x9x4xf32>) {
  // expected-error @below {{of one element type}}
  %y:2 = nn.linear_attention %q, %q, %v decay %g beta %g : (tensor<2x9x2x4xbf16>, tensor<2x9x2x4xbf16>, tensor<2x9x4x3xf32>, tensor<2x9x4xf32>, tensor<2x9x4xf32>) -> (tensor<2x9x4x3xf32>, tensor<2x4x1x3x4xf32>)
  return
}

// -----

func.func @f(%q: tensor<2x9x2x4xf32>, %v: tensor<2x9x4x3xf32>, %g: tensor<2x9x4xf32>) {
  // expected-error @below {{shared_keys only with one key head}}
  %y:2 = nn.linear_attention %q, %q, %v decay %g beta %g {shared_keys} : (tensor<2x9x2x4xf32>, tensor<2x9x2x4xf32>, tensor<2x9x4x3xf32>, tensor<2x9x4xf32>, tensor<2x9x4xf32>) -> (tensor<2x9x4x3xf32>, tensor<2x4x1x3x4xf32>)
  return
}

// -----

func.func @f(%x: tensor<2x9x4xf32>, %w: tensor<4x1x3xf32>, %p: tensor<9xi64>) {
  // expected-error @below {{expected [2, 9]}}
  %y = nn.causal_conv %x, %w positions %p : (tensor<2x9x4xf32>, tensor<4x1x3xf32>, tensor<9xi64>) -> tensor<2x9x4xf32>
  return
}
