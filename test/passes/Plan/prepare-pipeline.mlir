// RUN: partita-opt %s --partita-prepare-pipeline | FileCheck %s
// RUN: partita-opt %s --partita-configure=micro-batch=4 --partita-prepare-pipeline | FileCheck %s --check-prefix=GIVEN

// CHECK: module attributes {dist.micro_batch = array<i64: 1>, partita.open_micro_batch}
// GIVEN: module attributes {dist.micro_batch = array<i64: 4>}
func.func @step(%x: tensor<8xf32> {nn.batch_dim = 0 : i64}) -> tensor<f32> {
  %loss = nn.reduce sum %x {axes = array<i64: 0>} : tensor<8xf32>
  return %loss : tensor<f32>
}
