// Factors cannot be broadcast when gradients are accumulated.
// RUN: split-file %s %t
// RUN: partita-opt %t/model.mlir -partita-choose-sync=rules=poseidon -o %t/factors.mlir
// RUN: FileCheck %s --check-prefix=FACTORS < %t/factors.mlir
// FACTORS: #dist.sync<factor_broadcast [data]>

// RUN: partita-opt %t/model.mlir "-partita-choose-sync=rules=poseidon plan=%t/one.json" -o %t/one.mlir
// RUN: FileCheck %s < %t/one.mlir
// The module's sizes win over those of a plan file.
// RUN: partita-opt %t/one.mlir -partita-choose-sync=plan=%t/two.json | FileCheck %s
// CHECK: dist.micro_batch = array<i64: 1>
// CHECK: #dist.sync<parameter_server [data]>

// RUN: not partita-opt %t/one.mlir -partita-choose-sync=rules=factor_broadcast 2>&1 | FileCheck %s --check-prefix=RULE
// RULE: error: --sync 'factor_broadcast': with micro-batches the factors would be sent in every micro-step; use all_reduce
// RUN: not partita-opt %t/one.mlir -partita-choose-sync=plan=%t/factors.json 2>&1 | FileCheck %s --check-prefix=PLAN
// RUN: not partita-opt %t/factors.mlir -partita-choose-sync=plan=%t/one.json -partita-verify-plan 2>&1 | FileCheck %s --check-prefix=PLAN
// PLAN: error: parameter 'w' cannot have factor_broadcast: with micro-batches

// RUN: not partita-opt %t/zero.mlir 2>&1 | FileCheck %s --check-prefix=ZERO
// ZERO: 'dist.micro_batch' must be an array of positive i64 on the module

//--- model.mlir
module attributes {dist.grid = #dist.grid<data = 2>} {
  nn.variable @w parameter : tensor<8x8xf32> = dense<1.0> : tensor<8x8xf32> {dist.sync = #dist.sync<all_reduce [data]>}
  func.func @step(%x: tensor<4x8xf32>, %dy: tensor<4x8xf32>) {
    %g = nn.matmul %x, %dy {dist.split = #dist.split<k = [data]>, transpose_a} : tensor<4x8xf32>, tensor<4x8xf32>
    nn.sgd @w, %g : tensor<8x8xf32>
    return
  }
}
//--- zero.mlir
module attributes {dist.micro_batch = array<i64: 2, 0>} {}
//--- one.json
{"version": 1, "micro_batch": 1}
//--- two.json
{"version": 1, "micro_batch": [2, 1]}
//--- factors.json
{"version": 1, "parameters": {"w": {"sync": "factor_broadcast"}}}
