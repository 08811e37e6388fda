// RUN: partita-opt %s -split-input-file -partita-cross-pass-cse | FileCheck %s

// CHECK-LABEL: func.func @step
// CHECK-NEXT: %[[L:.*]] = nn.exp %arg0 :
// CHECK-NEXT: nn.sgd @w, %[[L]] {nn.pass = #nn.pass<update>}
nn.variable @w parameter : tensor<f32> = dense<1.0> : tensor<f32>
func.func @step(%x: tensor<f32>) -> tensor<f32> {
  %l = nn.exp %x : tensor<f32>
  %g = nn.exp %x {nn.pass = #nn.pass<backward>} : tensor<f32>
  nn.sgd @w, %g {nn.pass = #nn.pass<update>} : tensor<f32>
  return %l : tensor<f32>
}

// -----

// A backward operation that replaces a forward one becomes forward.
// CHECK-LABEL: func.func @step
// CHECK-NEXT: %[[L:.*]] = nn.exp %arg0 :
// CHECK-NEXT: nn.neg %[[L]] {nn.pass = #nn.pass<backward>}
nn.variable @w parameter : tensor<f32> = dense<1.0> : tensor<f32>
func.func @step(%x: tensor<f32>) -> tensor<f32> {
  %e = nn.exp %x {nn.pass = #nn.pass<backward>} : tensor<f32>
  %g = nn.neg %e {nn.pass = #nn.pass<backward>} : tensor<f32>
  %l = nn.exp %x : tensor<f32>
  nn.sgd @w, %g {nn.pass = #nn.pass<update>} : tensor<f32>
  return %l : tensor<f32>
}
