// RUN: partita-opt %s --split-input-file --verify-diagnostics -partita-compress-weights=max-copy-bytes=64 -cse | FileCheck %s

// CHECK: nn.variable @w.nf4_codes frozen : tensor<2x32xi8>
// CHECK-SAME: nn.encoding = "nf4_codes", nn.saved_shape = array<i64: 2, 64>, nn.source = "w"
// CHECK: nn.variable @w.nf4_scales frozen : tensor<2x1xf32>
// CHECK: nn.dequantize {{.*}} -> tensor<2x64xf32>
nn.variable @w frozen : tensor<2x64xf32> = dense<1.0> : tensor<2x64xf32> {nn.nf4_axis = 1 : i64, nn.storage = f32}
func.func @forward(%x: tensor<4x64xf32>) -> tensor<4x2xf32> {
  %w = nn.read @w : tensor<2x64xf32>
  %y = nn.matmul %x, %w {transpose_b} : tensor<4x64xf32>, tensor<2x64xf32>
  return %y : tensor<4x2xf32>
}

// -----

// Each user decodes to the type that it multiplies, and CSE leaves that. The
// blocks run through the transpose, four rows each.
// CHECK-LABEL: func.func @step
// CHECK: nn.dequantize {{.*}} {nn.decoded = 0 : i64} : tensor<2x32xi8>, tensor<2x1xbf16> -> tensor<2x64xbf16>
// CHECK-NEXT: nn.reshape {{.*}} -> tensor<8x16xbf16>
// CHECK-NEXT: nn.matmul {{.*}} {transpose_b}
// CHECK-NEXT: nn.dequantize {{.*}} {nn.decoded = 1 : i64}
// CHECK-NEXT: nn.reshape
// CHECK-NEXT: nn.matmul %{{[0-9]+}}, %{{[0-9]+}} :
// The f32 copy would be too large.
// CHECK-LABEL: func.func @eval
// CHECK: nn.dequantize {{.*}} -> tensor<2x64xbf16>
// CHECK: nn.matmul {{.*}} {transpose_b, wide}
nn.variable @w frozen : tensor<16x8xf32> = dense<1.0> : tensor<16x8xf32> {nn.nf4_axis = 0 : i64, nn.storage = bf16}
func.func @step(%x: tensor<4x16xbf16>) -> tensor<4x16xbf16> {
  %w = nn.read @w : tensor<16x8xf32>
  %h = nn.cast %w : tensor<16x8xf32> -> tensor<16x8xbf16>
  %y = nn.matmul %x, %h : tensor<4x16xbf16>, tensor<16x8xbf16>
  %d = nn.matmul %y, %h {transpose_b} : tensor<4x8xbf16>, tensor<16x8xbf16>
  return %d : tensor<4x16xbf16>
}
func.func @eval(%x: tensor<4x16xf32>) -> tensor<4x8xf32> {
  %w = nn.read @w : tensor<16x8xf32>
  %y = nn.matmul %x, %w : tensor<4x16xf32>, tensor<16x8xf32>
  return %y : tensor<4x8xf32>
}

// -----

// A look-up upcasts its rows, and a matmul the tied table.
// CHECK: nn.variable @table frozen : tensor<5x4xbf16> = #nn.file<"w", 0, 80, element = f32>
// CHECK: nn.gather {{.*}} : tensor<5x4xbf16>
// CHECK-NEXT: nn.cast {{.*}} -> tensor<3x4xf32>
// CHECK-NEXT: nn.cast {{.*}} {nn.decoded = 1 : i64} : tensor<5x4xbf16> -> tensor<5x4xf32>
nn.variable @table frozen : tensor<5x4xf32> = #nn.file<"w", 0, 80> {nn.storage = bf16}
func.func @forward(%x: tensor<3xi64>) -> tensor<3x5xf32> {
  %table = nn.read @table : tensor<5x4xf32>
  %e = nn.gather %table, %x {axis = 0 : i64, limit = 5 : i64} : tensor<5x4xf32>, tensor<3xi64>
  %y = nn.matmul %e, %table {transpose_b} : tensor<3x4xf32>, tensor<5x4xf32>
  return %y : tensor<3x5xf32>
}

// -----

// expected-error @below {{nn.storage must be f32, bf16 or f16, on a frozen f32 weight}}
nn.variable @w parameter : tensor<2x2xf32> = dense<1.0> : tensor<2x2xf32> {nn.storage = f16}
