// RUN: partita-opt %s --split-input-file --partita-lower-small-state | FileCheck %s

// CHECK: %[[SUM:.*]] = nn.accumulate 1, %arg0 : tensor<2x4xf32>, tensor<2x4xbf16>
// CHECK: nn.sgd @w, %[[SUM]] {{.*}}: tensor<2x4xbf16>
module attributes {partita.small_state = "--state-type bf16"} {
  nn.variable @w parameter : tensor<2x4xbf16> = dense<1.0> : tensor<2x4xbf16>
  func.func @step_c0(%g: tensor<2x4xf32>) {
    %sum = nn.accumulate 1, %g : tensor<2x4xf32>
    nn.sgd @w, %sum : tensor<2x4xf32>
    return
  }
}

// -----

// The last block is shorter than the others.
// CHECK: @m optimizer {{.*}} {nn.scales = @m.absmax}
// CHECK: @m.absmax optimizer : tensor<20xf32>
module attributes {partita.small_state = "--optimizer adamw_8bit"} {
  nn.variable @m optimizer : tensor<50x100xi8> = dense<0> : tensor<50x100xi8>
}
