// RUN: partita-opt %s --split-input-file --verify-diagnostics \
// RUN:   --partita-prepare-accumulation --partita-prepare-accumulation | FileCheck %s

// CHECK: %[[COUNT:.*]] = nn.reduce sum %arg0
// CHECK: %[[ONE:.*]] = nn.constant dense<1.0
// CHECK: %[[DIVISOR:.*]] = nn.reshape %[[COUNT]]
// CHECK: nn.div %arg0, %[[ONE]]
// CHECK-NEXT: %[[SUM:.*]] = nn.reduce
// CHECK-NEXT: %[[GRADIENT:.*]] = nn.div %[[SUM]], %[[DIVISOR]]
// CHECK-NEXT: @w{{.*}}%[[GRADIENT]]
module attributes {dist.micro_batch = array<i64: 2>} {
  nn.variable @w parameter : tensor<f32> = dense<1.0> : tensor<f32>
  func.func @step(%x: tensor<4xf32> {nn.batch_dim = 0 : i64}) -> tensor<f32> {
    %w = nn.read @w : tensor<f32>
    %count = nn.reduce sum %x {axes = array<i64: 0>} : tensor<4xf32>
    %loss = nn.div %w, %count : tensor<f32>, tensor<f32>
    %terms = nn.div %x, %count {nn.pass = #nn.pass<backward>} : tensor<4xf32>, tensor<f32>
    %g = nn.reduce sum %terms {axes = array<i64: 0>, nn.pass = #nn.pass<backward>} : tensor<4xf32>
    nn.sgd @w, %g {nn.pass = #nn.pass<update>} : tensor<f32>
    return %loss : tensor<f32>
  }
}

// -----

module attributes {dist.micro_batch = array<i64: 2>} {
  func.func @step(%x: tensor<4x3xf32> {nn.batch_dim = 0 : i64}) -> tensor<4x4xf32> {
    // expected-error @below {{combines each sample with the others}}
    // expected-note @below {{leave out --micro-batch}}
    %y = nn.matmul %x, %x {transpose_b} : tensor<4x3xf32>, tensor<4x3xf32>
    return %y : tensor<4x4xf32>
  }
}

// -----

module attributes {dist.micro_batch = array<i64: 2>} {
  func.func @step(%x: tensor<4x3xf32> {nn.batch_dim = 0 : i64}) -> tensor<3xf32> {
    // expected-error @below {{works across the samples}}
    // expected-note @below {{leave out --micro-batch}}
    %y = nn.reduce max %x {axes = array<i64: 0>} : tensor<4x3xf32>
    return %y : tensor<3xf32>
  }
}

// -----

module attributes {dist.micro_batch = array<i64: 2>} {
  func.func @step(%x: tensor<4x3xf32> {nn.batch_dim = 0 : i64}) -> tensor<4x3xf32> {
    %sum = nn.reduce sum %x {axes = array<i64: 0>} : tensor<4x3xf32>
    // expected-error @below {{needs a sum over the whole batch}}
    // expected-note @below {{leave out --micro-batch}}
    %y = nn.sub %x, %sum : tensor<4x3xf32>, tensor<3xf32>
    return %y : tensor<4x3xf32>
  }
}
