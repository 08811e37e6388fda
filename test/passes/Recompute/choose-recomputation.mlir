// RUN: partita-opt %s --partita-choose-recomputation=patterns=act | FileCheck %s
// RUN: partita-opt %s --partita-choose-recomputation=patterns=loss,off,auto,act,act | FileCheck %s
// RUN: partita-opt %s --partita-choose-recomputation=patterns=act --partita-choose-recomputation=patterns=off | FileCheck %s --check-prefix=OFF
// RUN: partita-opt %s --partita-choose-recomputation=patterns=loss 2>&1 | FileCheck %s --check-prefix=USELESS
// RUN: not partita-opt %s --partita-choose-recomputation=patterns=atc 2>&1 | FileCheck %s --check-prefix=TYPO

// CHECK: module attributes {dist.recompute = ["act"]}
// OFF-NOT: dist.recompute
// USELESS: warning: --recompute 'loss' saves no memory
// TYPO: --recompute 'atc': no module or node matches; the nodes are 'act', 'loss'
func.func @step(%x: tensor<8xf32>) -> tensor<f32> {
  %y = nn.tanh %x : tensor<8xf32> loc("act")
  %loss = nn.reduce sum %y {axes = array<i64: 0>} : tensor<8xf32> loc("loss")
  %dx = nn.mul %y, %y {nn.pass = #nn.pass<backward>} : tensor<8xf32>, tensor<8xf32> loc("act")
  return %loss : tensor<f32>
}
