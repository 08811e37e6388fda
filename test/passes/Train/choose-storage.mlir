// RUN: partita-opt %s --split-input-file -partita-choose-storage=type=nf4 | FileCheck %s
// RUN: partita-opt %s --split-input-file '-partita-choose-storage=type=nf4 precision=bf16' | FileCheck %s --check-prefix=MIXED
// RUN: partita-opt %s --split-input-file -partita-choose-storage | FileCheck %s --check-prefix=AUTO --implicit-check-not=nn.storage
// RUN: partita-opt %s --split-input-file -partita-choose-storage=type=fp32 | not grep nn.storage

// CHECK: @body {{.*}} {nn.nf4_axis = 1 : i64, nn.storage = f32}
// CHECK-NEXT: @head {{.*}}xf32>{{$}}
// MIXED: @body {{.*}} {nn.nf4_axis = 1 : i64, nn.storage = bf16}
// MIXED-NEXT: @head {{.*}} {nn.storage = bf16}
nn.variable @body frozen : tensor<2x64xf32> = dense<1.0> : tensor<2x64xf32>
nn.variable @head frozen : tensor<3x2xf32> = dense<1.0> : tensor<3x2xf32>
func.func @forward(%x: tensor<4x64xf32>) -> tensor<4x3xf32> {
  %body = nn.read @body : tensor<2x64xf32>
  %head = nn.read @head : tensor<3x2xf32>
  %h = nn.matmul %x, %body {transpose_b} : tensor<4x64xf32>, tensor<2x64xf32>
  %y = nn.matmul %h, %head {transpose_b} : tensor<4x2xf32>, tensor<3x2xf32>
  return %y : tensor<4x3xf32>
}

// -----

// A table is not quantised, and a layer before a norm's weight is no head.
// CHECK: @table {{.*}} {nn.storage = f16}
// CHECK-NEXT: @in_out {{.*}} {nn.nf4_axis = 0 : i64, nn.storage = bf16}
// CHECK-NEXT: @gain {{.*}}bf16>{{$}}
// AUTO: @table {{.*}} {nn.storage = f16}
// AUTO-NEXT: @in_out {{.*}} {nn.storage = bf16}
nn.variable @table frozen : tensor<5x4xf32> = #nn.file<"w", 0, 40, element = f16>
nn.variable @in_out frozen : tensor<4x2xf32> = #nn.file<"w", 40, 16, element = bf16>
nn.variable @gain frozen : tensor<2xf32> = #nn.file<"w", 56, 4, element = bf16>
func.func @forward(%x: tensor<3xi64>) -> tensor<3x2xf32> {
  %table = nn.read @table : tensor<5x4xf32>
  %w = nn.read @in_out : tensor<4x2xf32>
  %gain = nn.read @gain : tensor<2xf32>
  %e = nn.gather %table, %x {axis = 0 : i64, limit = 5 : i64} : tensor<5x4xf32>, tensor<3xi64>
  %h = nn.matmul %e, %w : tensor<3x4xf32>, tensor<4x2xf32>
  %y = nn.mul %h, %gain : tensor<3x2xf32>, tensor<2xf32>
  return %y : tensor<3x2xf32>
}
