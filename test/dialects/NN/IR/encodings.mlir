// RUN: partita-opt %s --split-input-file --verify-diagnostics

func.func @dequantize_c1(%c: tensor<3x32xi8>, %s: tensor<2x1xf32>) {
  // expected-error @below {{agree in all dimensions but the last}}
  %y = nn.dequantize %c, %s : tensor<3x32xi8>, tensor<2x1xf32> -> tensor<2x64xf32>
  return
}

// -----

func.func @dequantize_c2(%c: tensor<2x32xi8>, %s: tensor<2x2xf32>) {
  // expected-error @below {{has 2 scale(s) and 32 bytes of codes for 64 elements}}
  %y = nn.dequantize %c, %s : tensor<2x32xi8>, tensor<2x2xf32> -> tensor<2x64xf32>
  return
}

// -----

// expected-error @below {{expected 64 bytes of codes}}
nn.variable @w.nf4_codes frozen : tensor<50xi8> = #nn.file<"w", 0, 400> {nn.encoding = "nf4_codes", nn.saved_shape = array<i64: 10, 10>, nn.source = "w"}

// -----

// expected-error @below {{must be frozen and name a matrix}}
nn.variable @w.nf4_scales frozen : tensor<2xf32> = #nn.file<"w", 0, 400> {nn.encoding = "nf4_scales", nn.source = "w"}

// -----

// expected-error @below {{has the encoding "fp4"}}
nn.variable @w frozen : tensor<2xf32> = #nn.file<"w", 0, 8> {nn.encoding = "fp4"}
