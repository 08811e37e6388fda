// RUN: partita-opt %s -split-input-file -verify-diagnostics -partita-append-loss=loss=output:y -partita-build-gradients | FileCheck %s

// The rule runs in the backward pass, also where it needs no gradient.
// CHECK-LABEL: func.func @step(
// CHECK: %[[Y:.*]] = nn.mul
// CHECK-NEXT: nn.floor %[[Y]]
// CHECK: %[[DY:.*]] = nn.broadcast
// CHECK-NEXT: %[[SLOPE:.*]] = nn.cos %[[Y]] {nn.pass = #nn.pass<backward>}
// CHECK-NEXT: nn.mul %[[DY]], %[[SLOPE]] {nn.pass = #nn.pass<backward>}
// CHECK: nn.sgd @w
// CHECK-NOT: nn.cos
nn.variable @w parameter : tensor<3xf32> = dense<1.0> : tensor<3xf32>
func.func @forward(%x: tensor<3xf32> {nn.batch_dim = 0 : i64, nn.name = "x"}) -> (tensor<3xf32> {nn.name = "y"}) {
  %w = nn.read @w : tensor<3xf32>
  %y = nn.mul %x, %w : tensor<3xf32>, tensor<3xf32>
  %floor = nn.floor %y : tensor<3xf32>
  %dz = nn.incoming_gradient %floor : tensor<3xf32>
  %slope = nn.cos %y : tensor<3xf32>
  %dy = nn.mul %dz, %slope : tensor<3xf32>, tensor<3xf32>
  %z = nn.custom_gradient (%floor) of (%y) rule (%dz) -> (%dy) : (tensor<3xf32>) of (tensor<3xf32>)
  return %z : tensor<3xf32>
}

// -----

// Only training writes the teacher, and only evaluation predicts with it.
// CHECK-LABEL: nn.variable @teacher state
// CHECK: func.func @step(
// CHECK: %[[W:.*]] = nn.read @w
// CHECK: nn.assign @teacher, %[[W]]
// CHECK: nn.mul %arg0, %[[W]]
// CHECK: func.func @predict(
// CHECK-NEXT: %[[T:.*]] = nn.read @teacher
// CHECK-NEXT: nn.mul %arg0, %[[T]]
// CHECK-NEXT: return
nn.variable @teacher parameter : tensor<3xf32> = dense<1.0> : tensor<3xf32> {nn.written = "teacher"}
nn.variable @w parameter : tensor<3xf32> = dense<1.0> : tensor<3xf32>
func.func @forward(%x: tensor<3xf32> {nn.batch_dim = 0 : i64, nn.name = "x"}) -> (tensor<3xf32> {nn.name = "y"}) {
  %w = nn.read @w : tensor<3xf32>
  %t = nn.read @teacher : tensor<3xf32>
  nn.assign @teacher, %w : tensor<3xf32>
  %training = nn.is_training : tensor<i1>
  %used = nn.select %training, %w, %t : tensor<i1>, tensor<3xf32>, tensor<3xf32>
  %y = nn.mul %x, %used : tensor<3xf32>, tensor<3xf32>
  return %y : tensor<3xf32>
}

// -----

func.func @forward(%x: tensor<3xf32>) -> tensor<3xf32> {
  // expected-error @+1 {{needs an nn.incoming_gradient for each value}}
  %y = nn.custom_gradient (%x) of (%x) rule (%x) -> (%x) : (tensor<3xf32>) of (tensor<3xf32>)
  return %y : tensor<3xf32>
}
