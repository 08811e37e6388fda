// RUN: partita-opt %s --split-input-file --verify-diagnostics \
// RUN:   --partita-split-micro-batches | FileCheck %s

// CHECK: sizes = [3], trips = [2], last = [2]
// CHECK: @accumulate(%arg0: tensor<3xf32>
// CHECK-NEXT: scale = 1.250000e-01
// CHECK-NEXT: nn.accumulate 0
// CHECK-NEXT: return
// CHECK: @step(%arg0: tensor<2xf32>
// CHECK-NEXT: scale = 1.250000e-01
// CHECK-NEXT: %[[TOTAL:.*]] = nn.accumulate 0
// CHECK-NEXT: @w{{.*}}%[[TOTAL]]
module attributes {dist.grid = #dist.grid<data = 1>, dist.micro_batch = array<i64: 3>} {
  nn.variable @w parameter : tensor<f32> = dense<1.0> : tensor<f32>
  func.func @step(%x: tensor<8xf32> {nn.batch_dim = 0 : i64}) {
    %g = nn.reduce sum %x {axes = array<i64: 0>, scale = 0.125 : f64} : tensor<8xf32>
    nn.sgd @w, %g : tensor<f32>
    return
  }
}

// -----

// Shards that do not communicate have their own trip counts.
// CHECK: sizes = [5, 2], trips = [1, 3], last = [3, 2]
// CHECK: nn.accumulate 0, %{{.*}} {dist.on_partials
module attributes {dist.grid = #dist.grid<data = 2>, dist.micro_batch = array<i64: 5, 2>} {
  func.func @step(%x: tensor<16xf32> {dist.layout = #dist.layout<[[data]]>, nn.batch_dim = 0 : i64}) -> tensor<f32> {
    %sum = nn.reduce sum %x {axes = array<i64: 0>, dist.split = #dist.split<d0 = [data]>} : tensor<16xf32>
    return %sum : tensor<f32>
  }
}

// -----

// The input is gathered in every micro-step.
// CHECK: sizes = [5, 2], trips = [2, 2], last = [2, 0]
module attributes {dist.grid = #dist.grid<data = 2>, dist.micro_batch = array<i64: 5, 2>} {
  func.func @step(%x: tensor<16xf32> {dist.layout = #dist.layout<[[data]]>, nn.batch_dim = 0 : i64}) -> tensor<f32> {
    %sum = nn.reduce sum %x {axes = array<i64: 0>} : tensor<16xf32>
    return %sum : tensor<f32>
  }
}

// -----

// CHECK: array<i64: 8>
// CHECK-NOT: accumulate
module attributes {dist.grid = #dist.grid<data = 2>, dist.micro_batch = array<i64: 8>} {
  func.func @step(%x: tensor<16xf32> {dist.layout = #dist.layout<[[data]]>, nn.batch_dim = 0 : i64}) -> tensor<f32> {
    %sum = nn.reduce sum %x {axes = array<i64: 0>, dist.split = #dist.split<d0 = [data]>} : tensor<16xf32>
    return %sum : tensor<f32>
  }
}

// -----

// expected-error @below {{has 3 sizes, but the plan has 2 batch shard(s)}}
module attributes {dist.grid = #dist.grid<data = 2>, dist.micro_batch = array<i64: 1, 2, 3>} {
  func.func @step(%x: tensor<16xf32> {dist.layout = #dist.layout<[[data]]>, nn.batch_dim = 0 : i64}) -> tensor<f32> {
    %sum = nn.reduce sum %x {axes = array<i64: 0>, dist.split = #dist.split<d0 = [data]>} : tensor<16xf32>
    return %sum : tensor<f32>
  }
}
