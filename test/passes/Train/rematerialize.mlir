// RUN: partita-opt %s -split-input-file -partita-rematerialize | FileCheck %s

// CHECK-LABEL: func.func @step(
// CHECK: nn.reduce
// CHECK-NEXT: %[[S:.*]] = nn.sigmoid %arg0 {nn.pass = #nn.pass<backward>, nn.rematerialized = 0 : i64}
// CHECK-NEXT: nn.mul %arg1, %[[S]]
func.func @step(%x: tensor<4xf32>, %dy: tensor<4xf32>) -> tensor<f32> {
  %s = nn.sigmoid %x : tensor<4xf32>
  %l = nn.reduce sum %s {axes = array<i64: 0>} : tensor<4xf32>
  %dx = nn.mul %dy, %s {nn.pass = #nn.pass<backward>} : tensor<4xf32>, tensor<4xf32>
  nn.assign @g, %dx {nn.pass = #nn.pass<backward>} : tensor<4xf32>
  return %l : tensor<f32>
}
nn.variable @g state : tensor<4xf32> = dense<0.0> : tensor<4xf32>

// -----

// One saved result is no larger than the two that it is made of.
// CHECK-LABEL: func.func @step(
// CHECK-NOT: nn.rematerialized
func.func @step(%x: tensor<4xf32>, %dy: tensor<4xf32>) -> tensor<f32> {
  %a = nn.softmax %x {axis = 0 : i64} : tensor<4xf32>
  %b = nn.softmax %dy {axis = 0 : i64} : tensor<4xf32>
  %s = nn.add %a, %b : tensor<4xf32>, tensor<4xf32>
  %l = nn.reduce sum %s {axes = array<i64: 0>} : tensor<4xf32>
  %dx = nn.mul %dy, %s {nn.pass = #nn.pass<backward>} : tensor<4xf32>, tensor<4xf32>
  nn.assign @g, %dx {nn.pass = #nn.pass<backward>} : tensor<4xf32>
  return %l : tensor<f32>
}
nn.variable @g state : tensor<4xf32> = dense<0.0> : tensor<4xf32>
