// Saved values that may leave the device give evaluation no room.
// RUN: partita-opt %s -partita-chunk-inference=min-bytes=1024 | FileCheck %s
// RUN: sed 's/"auto"/"optimizer"/' %s | partita-opt -partita-chunk-inference=min-bytes=1024 | FileCheck %s --check-prefix=KEPT

// CHECK: func.func @eval(
// CHECK-NEXT: nn.slice
// KEPT: func.func @eval(
// KEPT-NEXT: nn.matmul %arg0
module attributes {dist.offload = ["auto"]} {
  func.func @step(%x: tensor<32x8xf32>, %w: tensor<8x512xf32>) -> tensor<32x8xf32> attributes {spmd.phase = #spmd.phase<step>} {
    %saved = nn.matmul %x, %w : tensor<32x8xf32>, tensor<8x512xf32>
    %again = nn.matmul %saved, %w {nn.pass = #nn.pass<backward>, nn.recomputed, transpose_b} : tensor<32x512xf32>, tensor<8x512xf32>
    return %x : tensor<32x8xf32>
  }
  func.func @eval(%x: tensor<4x8xf32>, %w: tensor<8x512xf32>, %t: tensor<4xi64>) -> tensor<4xf32> attributes {spmd.phase = #spmd.phase<eval>} {
    %z = nn.matmul %x, %w : tensor<4x8xf32>, tensor<8x512xf32>
    %l = nn.cross_entropy %z, %t {axis = 1 : i64} : tensor<4x512xf32>, tensor<4xi64>
    return %l : tensor<4xf32>
  }
}
