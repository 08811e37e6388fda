// RUN: partita-opt %s '-partita-freeze-parameters=freeze=* unfreeze=head' | FileCheck %s
// RUN: not partita-opt %s -partita-freeze-parameters=freeze=haed 2>&1 | FileCheck %s --check-prefix=TYPO

// TYPO: --freeze 'haed': no parameter matches; near names are 'head.weight'
// CHECK: @body.weight frozen
// CHECK: @head.weight parameter
nn.variable @body.weight parameter : tensor<5x3xf32> = dense<1.0> : tensor<5x3xf32>
nn.variable @head.weight parameter : tensor<5x3xf32> = dense<1.0> : tensor<5x3xf32>
