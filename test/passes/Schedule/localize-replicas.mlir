// RUN: partita-opt %s -split-input-file -verify-diagnostics -partita-localize-replicas | FileCheck %s

// CHECK: nn.variable @gossip.replicas constant : tensor<f32> = dense<2.0
// CHECK: %[[PART:.*]] = nn.reduce sum
// CHECK-NEXT: %[[OWN:.*]] = nn.reduce sum
// CHECK-NEXT: nn.sgd @w, %[[OWN]]
// CHECK-NEXT: return %[[PART]]
module attributes {dist.grid = #dist.grid<data = 2>, dist.gossip = #dist.gossip<topology = exp, axes = ["data"], nodes = [1, 1]>} {
  nn.variable @w parameter : tensor<3xf32> = dense<0.0> : tensor<3xf32>
  spmd.class @c0 ranks [0, 1]
  func.func @step_c0(%x: tensor<4x3xf32>) -> tensor<f32>
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %part = nn.reduce sum %x {axes = array<i64: 0, 1>} : tensor<4x3xf32>
    %loss = spmd.all_reduce sum %part over ["data"] : tensor<f32>
    %own = nn.reduce sum %x {axes = array<i64: 0>} : tensor<4x3xf32>
    %g = spmd.all_reduce sum %own over ["data"] : tensor<3xf32>
    nn.sgd @w, %g : tensor<3xf32>
    return %loss : tensor<f32>
  }
}

// -----

// The replica has 2 of 8 samples, on two ranks. A statistic is scaled by 4. As
// a gradient it stays the plain sum, which its update doubles.
// CHECK: %[[SUM:.*]] = spmd.all_reduce sum %{{.*}} over ["data"]
// CHECK-NEXT: %[[FOUR:.*]] = nn.constant dense<4.0
// CHECK-NEXT: %[[MEAN:.*]] = nn.mul %[[SUM]], %[[FOUR]]
// CHECK-NEXT: nn.assign @m, %[[MEAN]]
// CHECK-NEXT: nn.sgd @w, %[[SUM]]
module attributes {dist.grid = #dist.grid<node = 2, data = 2>, dist.gossip = #dist.gossip<topology = ring, axes = ["node"], nodes = [1, 1]>} {
  nn.variable @w parameter : tensor<3xf32> = dense<0.0> : tensor<3xf32>
  nn.variable @m state : tensor<3xf32> = dense<0.0> : tensor<3xf32>
  spmd.class @c0 ranks [0, 1]
  func.func @step_c0(%x: tensor<1x3xf32> {nn.batch_dim = 0 : i64, spmd.global = tensor<8x3xf32>, dist.layout = #dist.layout<[[node, data] at [0:1, 1:2, 2:5, 5:8], []]>})
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %part = nn.reduce sum %x {axes = array<i64: 0>, scale = 1.250000e-01 : f64} : tensor<1x3xf32>
    %mean = spmd.all_reduce sum %part over ["node", "data"] : tensor<3xf32>
    nn.assign @m, %mean : tensor<3xf32>
    nn.sgd @w, %mean : tensor<3xf32>
    return
  }
}

// -----

// What is computed from a statistic stands for the global batch, so the update
// and the caller get a half of it.
// CHECK: %[[SQUARE:.*]] = nn.mul %[[MEAN:.*]], %[[MEAN]] :
// CHECK-DAG: nn.sgd @w, %[[G:[0-9]+]]
// CHECK-DAG: return %[[LOSS:[0-9]+]]
// CHECK-DAG: %[[G]] = nn.mul %[[SQUARE]], %[[HALF:[a-z_0-9]+]]
// CHECK-DAG: %[[HALF]] = nn.constant dense<5.0{{0*}}e-01>
// CHECK-DAG: %[[LOSS]] = nn.mul %[[SQUARE]],
module attributes {dist.grid = #dist.grid<data = 2>, dist.gossip = #dist.gossip<topology = exp, axes = ["data"], nodes = [1, 1]>} {
  nn.variable @w parameter : tensor<f32> = dense<0.0> : tensor<f32>
  spmd.class @c0 ranks [0, 1]
  func.func @step_c0(%x: tensor<4xf32> {nn.batch_dim = 0 : i64, spmd.global = tensor<8xf32>, dist.layout = #dist.layout<[[data]]>}) -> tensor<f32>
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %part = nn.reduce sum %x {axes = array<i64: 0>, scale = 1.250000e-01 : f64} : tensor<4xf32>
    %mean = spmd.all_reduce sum %part over ["data"] : tensor<f32>
    %square = nn.mul %mean, %mean : tensor<f32>, tensor<f32>
    nn.sgd @w, %square : tensor<f32>
    return %square : tensor<f32>
  }
}

// -----

// With 2 of 8 samples, the replica's part of such a value is a quarter.
// CHECK: %[[SQUARE:.*]] = nn.mul %[[MEAN:.*]], %[[MEAN]] :
// CHECK-NEXT: %[[QUARTER:.*]] = nn.constant dense<2.5{{0*}}e-01>
// CHECK-NEXT: %[[LOSS:.*]] = nn.mul %[[SQUARE]], %[[QUARTER]]
// CHECK-NEXT: return %[[LOSS]]
module attributes {dist.grid = #dist.grid<data = 2>, dist.gossip = #dist.gossip<topology = exp, axes = ["data"], nodes = [1, 1]>} {
  spmd.class @c0 ranks [0]
  func.func @step_c0(%x: tensor<2xf32> {nn.batch_dim = 0 : i64, spmd.global = tensor<8xf32>, dist.layout = #dist.layout<[[data] at [0:2, 2:8]]>}) -> tensor<f32>
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %part = nn.reduce sum %x {axes = array<i64: 0>, scale = 1.250000e-01 : f64} : tensor<2xf32>
    %mean = spmd.all_reduce sum %part over ["data"] : tensor<f32>
    %square = nn.mul %mean, %mean : tensor<f32>, tensor<f32>
    return %square : tensor<f32>
  }
}

// -----

module attributes {dist.grid = #dist.grid<data = 2>, dist.gossip = #dist.gossip<topology = exp, axes = ["data"], nodes = [2]>} {
  spmd.class @c0 ranks [0, 1]
  func.func @step_c0(%x: tensor<4xf32>) -> tensor<8xf32>
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    // expected-error @+1 {{this operation needs values of other replicas}}
    %all = spmd.all_gather %x over ["data"] from <[[data]]> to <[[]]> of tensor<8xf32> : tensor<4xf32> -> tensor<8xf32>
    return %all : tensor<8xf32>
  }
}
