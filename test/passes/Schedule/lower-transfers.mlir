// RUN: partita-opt %s --split-input-file --partita-lower-transfers | FileCheck %s

// CHECK:      %[[A:.*]] = nn.slice %arg0 {sizes = array<i64: 2>, starts = array<i64: 0>
// CHECK-NEXT: spmd.send %[[A]] on 0 to 1 {peers = array<i64: 1>} : tensor<2xf32>
// CHECK-NEXT: %[[B:.*]] = nn.slice %arg0 {sizes = array<i64: 1>, starts = array<i64: 2>
// CHECK-NEXT: spmd.send %[[B]] on 0 to 1 {peers = array<i64: 2>} : tensor<1xf32>
module attributes {dist.grid = #dist.grid<pipe = 2, data = 2 on [1]>, dist.pipeline = #dist.pipeline<placement = [0, 1], order = gpipe>} {
  spmd.class @c0 ranks [0]
  func.func @predict_c0(%x: tensor<3xf32>) attributes {spmd.class = @c0} {
    spmd.send %x on 0 to 1 {reshard = #spmd.reshard<from = <[[]]>, to = <[[data]]>, global = tensor<3xf32>>} : tensor<3xf32>
    return
  }
}

// -----

// Shards are concatenated, and an empty one is no message.
// CHECK:      %[[A:.*]] = spmd.receive on 0 from 0 {peers = array<i64: 0>} : tensor<5x1xf32>
// CHECK-NEXT: %[[B:.*]] = spmd.receive on 0 from 0 {peers = array<i64: 1>} : tensor<5x1xf32>
// CHECK-NEXT: nn.concat %[[A]], %[[B]] {axis = 1 : i64}
module attributes {dist.grid = #dist.grid<pipe = 2, data = 3 on [0]>, dist.pipeline = #dist.pipeline<placement = [0, 1], order = gpipe>} {
  spmd.class @c0 ranks [3]
  func.func @predict_c0() -> tensor<5x2xf32> attributes {spmd.class = @c0} {
    %x = spmd.receive on 0 from 0 {reshard = #spmd.reshard<from = <[[], [data]]>, to = <[[], []]>, global = tensor<5x2xf32>>} : tensor<5x2xf32>
    return %x : tensor<5x2xf32>
  }
}

// -----

// In a regular grid each rank sends to the one with its own coordinates. The
// sender of a rounded gradient updates with the rounded values too.
// CHECK:      %[[HALF:.*]] = nn.cast %arg0 : tensor<2xf32> -> tensor<2xbf16>
// CHECK-NEXT: %[[G:.*]] = nn.cast %[[HALF]]
// CHECK-NEXT: spmd.send %[[G]] on 0 to 1 for gradients {downcast, peers = array<i64: 2, 3>}
// CHECK-NEXT: nn.sgd @w, %[[G]]
module attributes {dist.grid = #dist.grid<pipe = 2, data = 2>, dist.pipeline = #dist.pipeline<placement = [0, 1], order = gpipe>} {
  nn.variable @w parameter : tensor<2xf32> = dense<1.0> : tensor<2xf32>
  spmd.class @c0 ranks [0, 1]
  func.func @step_c0(%g: tensor<2xf32>) attributes {spmd.class = @c0} {
    spmd.send %g on 0 to 1 for gradients {downcast, reshard = #spmd.reshard<from = <[[]]>, to = <[[]]>, global = tensor<2xf32>>} : tensor<2xf32>
    nn.sgd @w, %g : tensor<2xf32>
    return
  }
}

// -----

// It also does so if the gradient is resharded before the update.
// CHECK:      %[[HALF:.*]] = nn.cast %arg0 : tensor<2xf32> -> tensor<2xbf16>
// CHECK-NEXT: %[[G:.*]] = nn.cast %[[HALF]]
// CHECK-NEXT: spmd.send %[[G]]
// CHECK-NEXT: spmd.all_gather %[[G]]
module attributes {dist.grid = #dist.grid<pipe = 2, model = 2>, dist.pipeline = #dist.pipeline<placement = [0, 1], order = gpipe>} {
  nn.variable @w parameter : tensor<4xf32> = dense<1.0> : tensor<4xf32>
  spmd.class @c0 ranks [0]
  func.func @step_c0(%g: tensor<2xf32>) attributes {spmd.class = @c0} {
    spmd.send %g on 0 to 1 for gradients {downcast, reshard = #spmd.reshard<from = <[[model]]>, to = <[[model]]>, global = tensor<4xf32>>} : tensor<2xf32>
    %whole = spmd.all_gather %g over ["model"] from <[[model]]> to <[[]]> of tensor<4xf32> : tensor<2xf32> -> tensor<4xf32>
    nn.sgd @w, %whole : tensor<4xf32>
    return
  }
}
