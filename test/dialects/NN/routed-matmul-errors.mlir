// RUN: partita-opt %s -split-input-file -verify-diagnostics

func.func @f(%x: tensor<8x16xf32>, %w: tensor<4x16x32xf32>, %top: tensor<8x2xi64>) {
  // expected-error @+1 {{the matrices of at most 3 experts}}
  %y = nn.routed_matmul %x, %w, %top {limit = 3 : i64} : tensor<8x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x32xf32>
  return
}

// -----

func.func @f(%x: tensor<8x3x16xf32>, %w: tensor<4x16x32xf32>, %top: tensor<8x2xi64>) {
  // expected-error @+1 {{needs a row for each of 8 tokens}}
  %y = nn.routed_matmul %x, %w, %top {limit = 4 : i64} : tensor<8x3x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x32xf32>
  return
}

// -----

func.func @f(%x: tensor<8x16xf32>, %w: tensor<4x16x32xf32>, %top: tensor<8x2xi64>) {
  // expected-error @+1 {{with 32 input and 16 output features}}
  %y = nn.routed_matmul %x, %w, %top {limit = 4 : i64, transpose_w} : tensor<8x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x32xf32>
  return
}

// -----

func.func @f(%x: tensor<8x16xbf16>, %w: tensor<4x16x32xf32>, %top: tensor<8x2xi64>) {
  // expected-error @+1 {{needs factors of one type}}
  %y = nn.routed_matmul %x, %w, %top {limit = 4 : i64} : tensor<8x16xbf16>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x32xf32>
  return
}

// -----

func.func @f(%x: tensor<8x16xf32>, %w: tensor<4x16x32xf32>, %top: tensor<8x2xi64>) {
  // expected-error @+1 {{cannot keep its own rows}}
  %y = nn.routed_matmul %x, %w, %top {limit = 4 : i64, own_rows} : tensor<8x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x32xf32>
  return
}

// -----

func.func @sort(%top: tensor<8x2xi64>) {
  // expected-error @+1 {{their order [2, tokens, choices]}}
  %order = nn.sort_choices %top {limit = 4 : i64} : tensor<8x2xi64> -> tensor<8x2xi64>
  return
}

// -----

func.func @order(%x: tensor<8x16xf32>, %w: tensor<4x16x32xf32>, %top: tensor<8x2xi64>, %order: tensor<2x4x2xi64>) {
  // expected-error @+1 {{their order [2, tokens, choices]}}
  %y = nn.routed_matmul %x, %w, %top order(%order : tensor<2x4x2xi64>) {limit = 4 : i64} : tensor<8x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x32xf32>
  return
}
