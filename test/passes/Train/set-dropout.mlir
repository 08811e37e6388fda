// RUN: partita-opt %s '-partita-set-dropout=rules=w=0.25' | FileCheck %s
// RUN: partita-opt %s -partita-set-dropout=rules=w=0.5,w=0.1,0.25 | FileCheck %s
// RUN: not partita-opt %s -partita-set-dropout=rules=0.1 2>&1 | FileCheck %s --check-prefix=NONE
// RUN: not partita-opt %s -partita-set-dropout=rules=w=1 2>&1 | FileCheck %s --check-prefix=RATE

// NONE: --dropout '0.1': the model has no Dropout node
// NONE: export model.train() {{.*}} --dropout 'PATTERN=0.1'
// RATE: expected [PATTERN=]RATE with a rate from 0 to below 1
// CHECK: %[[D:.*]] = nn.dropout %arg0 {ratio = 2.500000e-01 : f64, stream = 0 : i64}
// CHECK-NEXT: nn.matmul %[[D]],
nn.variable @w parameter : tensor<5x3xf32> = dense<1.0> : tensor<5x3xf32>
func.func @forward(%x: tensor<4x3xf32>) -> tensor<4x5xf32> {
  %w = nn.read @w : tensor<5x3xf32>
  %y = nn.matmul %x, %w {transpose_b} : tensor<4x3xf32>, tensor<5x3xf32>
  return %y : tensor<4x5xf32>
}
