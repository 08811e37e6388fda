// RUN: partita-opt %s -split-input-file -partita-build-directions | FileCheck %s

// The momentum is sharded like its parameter, and the stack by matrices.
// CHECK: nn.variable @v.momentum_buffer {{.*}} {dist.layout = #dist.layout<{{\[}}[data], []]>, partita.direction_state}
// CHECK-LABEL: func.func @directions()
// CHECK: spmd.load_shard gradient @v
// CHECK: nn.assign @v.momentum_buffer
// CHECK: spmd.load_shard gradient @w
// CHECK: nn.concat {{.*}} #dist.split<d1 = [data]>
// CHECK-COUNT-3: nn.matmul {{.*}} #dist.split<b0 = [data]>
// CHECK-NOT: nn.matmul
// CHECK: spmd.store_direction @v
// CHECK: spmd.store_direction @w
module attributes {dist.grid = #dist.grid<data = 2>} {
  nn.variable @v parameter : tensor<8x16xf32> = dense<1.0> : tensor<8x16xf32> {dist.layout = #dist.layout<[[data], []]>}
  nn.variable @w parameter : tensor<8x16xf32> = dense<1.0> : tensor<8x16xf32> {dist.layout = #dist.layout<[[data], []]>}
  func.func @step(%g: tensor<8x16xf32>) {
    nn.update "muon" {ns_steps = 1.0} @v [], %g : tensor<8x16xf32>
    nn.update "muon" {ns_steps = 1.0} @w [], %g : tensor<8x16xf32>
    return
  }
}

// -----

// Of Adafactor's two factors, only that of the rows is sharded.
// CHECK-DAG: nn.variable @w.row_var {{.*}} #dist.layout<{{\[}}[data]
// CHECK-DAG: nn.variable @w.col_var {{.*}} #dist.layout<{{\[}}[], []]>
// CHECK-LABEL: func.func @directions()
// CHECK: spmd.store_direction @w
module attributes {dist.grid = #dist.grid<data = 2>} {
  nn.variable @w parameter : tensor<8x16xf32> = dense<1.0> : tensor<8x16xf32> {dist.layout = #dist.layout<[[data], []]>}
  func.func @step(%g: tensor<8x16xf32>) {
    nn.update "adafactor" {} @w [], %g : tensor<8x16xf32>
    return
  }
}
