// Results without a row per sample are left out of predictions, with a remark;
// one that is the loss is evaluated by its terms, or else by batch.
// RUN: split-file %s %t
// RUN: partita-opt %t/predict.mlir -split-input-file -verify-diagnostics -partita-append-loss | FileCheck %t/predict.mlir
// RUN: partita-opt %t/loss.mlir -split-input-file -verify-diagnostics -partita-append-loss=loss=output:cost | FileCheck %t/loss.mlir

//--- predict.mlir
// Those that stay keep their order, names and attributes. One number is a metric.
// CHECK-LABEL: func.func @step(
// CHECK-LABEL: func.func @eval(
// CHECK-SAME: tensor<4xf32> {nn.name = "metric:all"})
// CHECK-LABEL: func.func @predict(
// CHECK-SAME: -> (tensor<4x3xf32> {nn.name = "y"}, tensor<4x1xf32> {nn.name = "z", test.kept})
// CHECK: return %{{.*}}, %{{.*}} : tensor<4x3xf32>, tensor<4x1xf32>
// expected-remark @+2 {{output 'mean' with type 'tensor<1x3xf32>' is left out of predictions}}
// expected-note @+1 {{its first dimension is not the batch of 4 samples}}
func.func @forward(%x: tensor<4x3xf32> {nn.name = "x", nn.batch_dim = 0 : i64}) -> (tensor<4x3xf32> {nn.name = "y"}, tensor<1x3xf32> {nn.name = "mean"}, tensor<f32> {nn.name = "all"}, tensor<4x1xf32> {nn.name = "z", test.kept}) {
  %y = nn.relu %x : tensor<4x3xf32>
  %s = nn.reduce sum %x {axes = array<i64: 0>} : tensor<4x3xf32>
  %m = nn.reshape %s : tensor<3xf32> -> tensor<1x3xf32>
  %a = nn.reduce sum %x {axes = array<i64: 0, 1>} : tensor<4x3xf32>
  %r = nn.reduce sum %x {axes = array<i64: 1>} : tensor<4x3xf32>
  %z = nn.reshape %r : tensor<4xf32> -> tensor<4x1xf32>
  return %y, %m, %a, %z : tensor<4x3xf32>, tensor<1x3xf32>, tensor<f32>, tensor<4x1xf32>
}

// -----

// A metric does not make the data need another input.
// CHECK-LABEL: func.func @eval(
// CHECK-NOT: metric:
// CHECK-LABEL: func.func @predict(
// expected-remark @+2 {{output 'total' is left out of the evaluation}}
// expected-note @+1 {{it needs the input 'extra', which neither the loss nor a prediction reads}}
func.func @forward(%x: tensor<4x3xf32> {nn.name = "x", nn.batch_dim = 0 : i64}, %e: tensor<4xf32> {nn.name = "extra", nn.batch_dim = 0 : i64}) -> (tensor<4x3xf32> {nn.name = "y"}, tensor<f32> {nn.name = "total"}) {
  %t = nn.reduce sum %e {axes = array<i64: 0>} : tensor<4xf32>
  return %x, %t : tensor<4x3xf32>, tensor<f32>
}

// -----

// The batch need not be the first argument's, nor its first dimension.
// CHECK-LABEL: func.func @predict(
// CHECK-SAME: -> (tensor<4x3xf32> {nn.name = "y"})
// expected-remark @+2 {{output 'w' with type 'tensor<3x4xf32>' is left out of predictions}}
// expected-note @+1 {{its first dimension is not the batch of 4 samples}}
func.func @forward(%w: tensor<3x4xf32> {nn.name = "v"}, %x: tensor<3x4xf32> {nn.name = "x", nn.batch_dim = 1 : i64}) -> (tensor<4x3xf32> {nn.name = "y"}, tensor<3x4xf32> {nn.name = "w"}) {
  %y = nn.transpose %x {permutation = array<i64: 1, 0>} : tensor<3x4xf32>
  return %y, %w : tensor<4x3xf32>, tensor<3x4xf32>
}

// -----

// Without a batch there is nothing to compare with.
// CHECK-LABEL: func.func @predict(
// CHECK-SAME: -> (tensor<4x3xf32> {nn.name = "y"}, tensor<3xf32> {nn.name = "w"})
func.func @forward(%x: tensor<4x3xf32> {nn.name = "x"}, %w: tensor<3xf32> {nn.name = "v"}) -> (tensor<4x3xf32> {nn.name = "y"}, tensor<3xf32> {nn.name = "w"}) {
  return %x, %w : tensor<4x3xf32>, tensor<3xf32>
}

//--- loss.mlir
// CHECK: module attributes {partita.loss = "output:cost"}
// CHECK-LABEL: func.func @step(
// CHECK: %[[C:.*]] = nn.reduce sum
// CHECK: return %[[C]] : tensor<f32>
// CHECK-LABEL: func.func @eval(
// CHECK: nn.reduce sum %{{.*}} {axes = array<i64: 1>, scale = 0.33333333333333331 : f64}
// CHECK: nn.constant dense<1.200000e+01>
// CHECK-LABEL: func.func @predict(
// CHECK-SAME: -> (tensor<4x3xf32> {nn.name = "y"})
func.func @forward(%x: tensor<4x3xf32> {nn.name = "x", nn.batch_dim = 0 : i64}) -> (tensor<4x3xf32> {nn.name = "y"}, tensor<f32> {nn.name = "cost"}) {
  %y = nn.relu %x : tensor<4x3xf32>
  %c = nn.reduce sum %y {axes = array<i64: 0, 1>} : tensor<4x3xf32>
  return %y, %c : tensor<4x3xf32>, tensor<f32>
}

// -----

// Several numbers for a batch are averaged; nothing is left to predict.
// CHECK: "loss-of-batches" = "yes"
// CHECK-LABEL: func.func @step(
// CHECK: %[[C:.*]] = nn.reduce sum %{{.*}} {axes = array<i64: 0>}
// CHECK: %[[M:.*]] = nn.reduce sum %[[C]] {axes = array<i64: 0>, scale = 0.33333333333333331 : f64}
// CHECK: return %[[M]] : tensor<f32>
// CHECK-LABEL: func.func @eval(
// CHECK: nn.broadcast %{{.*}} : tensor<f32> -> tensor<4xf32>
// CHECK-LABEL: func.func @predict(
// CHECK-NOT: ->
// CHECK: return{{$}}
func.func @forward(%x: tensor<4x3xf32> {nn.name = "x", nn.batch_dim = 0 : i64}) -> (tensor<3xf32> {nn.name = "cost"}) {
  %c = nn.reduce sum %x {axes = array<i64: 0>} : tensor<4x3xf32>
  return %c : tensor<3xf32>
}
