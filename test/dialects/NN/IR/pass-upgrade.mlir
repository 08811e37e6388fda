// IR without nn.pass gets it from the position of the loss, before any pass.
// RUN: partita-opt %s -split-input-file -partita-downcast-doubles | FileCheck %s
// RUN: partita-opt %s -split-input-file -pass-pipeline='builtin.module(partita-downcast-doubles)' | FileCheck %s

// CHECK-LABEL: @step(
// CHECK-NEXT: nn.exp %arg0 :
// CHECK-NEXT: nn.neg %{{.*}} {nn.pass = #nn.pass<backward>}
// CHECK-NEXT: nn.sgd @w, %{{.*}} {nn.pass = #nn.pass<update>}
// CHECK-LABEL: @predict(
// CHECK-NOT: nn.pass
nn.variable @w parameter : tensor<f32> = dense<1.0> : tensor<f32>
func.func @step(%x: tensor<f32>) -> tensor<f32> {
  %l = nn.exp %x : tensor<f32>
  %g = nn.neg %l : tensor<f32>
  nn.sgd @w, %g : tensor<f32>
  return %l : tensor<f32>
}
func.func @predict(%x: tensor<f32>) -> tensor<f32> {
  %y = nn.exp %x : tensor<f32>
  %z = nn.neg %y : tensor<f32>
  return %y : tensor<f32>
}

// -----

// The loss of @accumulate is its sum 0.
// CHECK-LABEL: @accumulate(
// CHECK-NEXT: nn.accumulate 0, %arg0 :
// CHECK-NEXT: nn.accumulate 1, %arg0 {nn.pass = #nn.pass<backward>}
func.func @accumulate(%x: tensor<f32>) {
  %l = nn.accumulate 0, %x : tensor<f32>
  %g = nn.accumulate 1, %x : tensor<f32>
  return
}

// -----

// Marks that are there decide, wherever the loss stands.
// CHECK-LABEL: @step(
// CHECK-NEXT: nn.exp %arg0 :
// CHECK-NEXT: nn.neg %{{[0-9]+}} :
nn.variable @w parameter : tensor<f32> = dense<1.0> : tensor<f32>
func.func @step(%x: tensor<f32>) -> tensor<f32> {
  %l = nn.exp %x : tensor<f32>
  %g = nn.neg %l : tensor<f32>
  nn.sgd @w, %g {nn.pass = #nn.pass<update>} : tensor<f32>
  return %l : tensor<f32>
}
