// RUN: partita-opt %s --split-input-file --partita-shrink-state=bf16 --partita-compress-weights | FileCheck %s

// CHECK: partita.shard_multiple = 256 : i64, partita.small_state = "--state-type bf16"
// CHECK: @w parameter : tensor<64x64xbf16>
// CHECK: @m optimizer : tensor<64x64xi8> = dense<0> : tensor<64x64xi8> {nn.signed_codes}
// CHECK: @v optimizer : tensor<64x64xi8> = dense<0> : tensor<64x64xi8>{{$}}
module attributes {partita.optimizer = "adamw_8bit"} {
  nn.variable @w parameter : tensor<64x64xf32> = dense<1.0> : tensor<64x64xf32>
  nn.variable @m optimizer : tensor<64x64xf32> = dense<0.0> : tensor<64x64xf32>
  nn.variable @v optimizer : tensor<64x64xf32> = dense<0.0> : tensor<64x64xf32>
  func.func @step(%g: tensor<64x64xf32>) {
    nn.adam @w moments @m, @v, %g : tensor<64x64xf32>
    return
  }
}

// -----

// A small matrix has no codes, and a vector stays f32 in any shape.
// CHECK: @w parameter : tensor<2x4xbf16>
// CHECK: @m optimizer : tensor<2x4xbf16>
// CHECK: @v optimizer : tensor<2x4xbf16>
// CHECK: @b parameter : tensor<2x4xf32>
module attributes {partita.optimizer = "adamw_8bit"} {
  nn.variable @w parameter : tensor<2x4xf32> = dense<1.0> : tensor<2x4xf32>
  nn.variable @m optimizer : tensor<2x4xf32> = dense<0.0> : tensor<2x4xf32>
  nn.variable @v optimizer : tensor<2x4xf32> = dense<0.0> : tensor<2x4xf32>
  nn.variable @b parameter : tensor<2x4xf32> = dense<0.0> : tensor<2x4xf32> {nn.saved_shape = array<i64: 8>}
  func.func @step(%g: tensor<2x4xf32>) {
    nn.adam @w moments @m, @v, %g : tensor<2x4xf32>
    nn.sgd @b, %g : tensor<2x4xf32>
    return
  }
}
