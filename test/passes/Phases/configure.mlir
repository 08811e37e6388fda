// RUN: echo "{groups: [{nodes: 2, kind: t4}], links: {between: ethernet-1}}" > %t.yaml
// RUN: partita-opt %s "-partita-configure=micro-batch=2 machine=%t.yaml" | FileCheck %s
// CHECK: dist.machine = {{.*}}dist.micro_batch = array<i64: 2>, partita.batch = 8

// RUN: not partita-opt %s -partita-configure=machine=%t.none 2>&1 | FileCheck %s --check-prefix=FILE
// FILE: error: cannot read the machine file
// RUN: not partita-opt %s -partita-configure=micro-batch=2,0 2>&1 | FileCheck %s --check-prefix=SIZE
// SIZE: error: --micro-batch: expected positive sizes

func.func @forward(%x: tensor<8x6xf32> {nn.batch_dim = 0 : i64}) -> tensor<8x6xf32> {
  return %x : tensor<8x6xf32>
}
