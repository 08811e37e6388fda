// RUN: partita-opt %s --partita-assign-stages=first-layers=fc2 | FileCheck %s
// RUN: partita-opt %s --partita-assign-stages | FileCheck %s
// RUN: not partita-opt %s --partita-assign-stages=rules=fc2=2 2>&1 | FileCheck %s --check-prefix=BEYOND

// CHECK: partita.first_layers = ["fc2"]
// CHECK: nn.read @w :
// CHECK-NEXT: nn.mul {{.*}} {dist.stage = 0 : i64}
// CHECK-NEXT: nn.reduce {{.*}} dist.stage = 1 : i64}
// BEYOND: --stage 'fc2=2': the 2 stages are numbered from 0 to 1
module attributes {dist.grid = #dist.grid<data = 1>, dist.pipeline = #dist.pipeline<placement = [0, 1], order = gpipe>} {
  nn.variable @w parameter : tensor<8xf32> = dense<1.0> : tensor<8xf32>
  func.func @step(%x: tensor<8xf32>) -> tensor<f32> {
    %w = nn.read @w : tensor<8xf32>
    %y = nn.mul %x, %w : tensor<8xf32>, tensor<8xf32> loc("fc1")
    %loss = nn.reduce sum %y {axes = array<i64: 0>} : tensor<8xf32> loc("fc2")
    return %loss : tensor<f32>
  }
}
