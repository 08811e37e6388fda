// RUN: partita-opt %s -split-input-file -verify-diagnostics -partita-build-backward=inputs=x | FileCheck %s

// CHECK-LABEL: func.func @step(
// CHECK-SAME: %[[X:[a-z0-9]+]]: tensor<3xf32> {nn.name = "x"}
// CHECK-SAME: %[[DY:[a-z0-9.]+]]: tensor<3xf32> {nn.name = "y.grad", partita.gradient_of = "y"}
// CHECK-SAME: tensor<3xf32> {nn.name = "x.grad", partita.gradient_of = "x"})
// CHECK: %[[W:.*]] = nn.read @w
// CHECK-NEXT: %[[Y:.*]] = nn.mul %[[X]], %[[W]] :
// CHECK-NEXT: %[[DX:.*]] = nn.mul %[[DY]], %[[W]] {nn.pass = #nn.pass<backward>}
// CHECK-NEXT: %[[DW:.*]] = nn.mul %[[DY]], %[[X]] {nn.pass = #nn.pass<backward>}
// CHECK-NEXT: nn.update "export" {} @w [], %[[DW]]
// CHECK-NEXT: return %[[Y]], %[[DX]]
module attributes {partita.function = {}} {
  nn.variable @w parameter : tensor<3xf32> = dense<1.0> : tensor<3xf32>
  func.func @step(%x: tensor<3xf32> {nn.name = "x"}) -> (tensor<3xf32> {nn.name = "y"}) {
    %w = nn.read @w : tensor<3xf32>
    %y = nn.mul %x, %w : tensor<3xf32>, tensor<3xf32>
    return %y : tensor<3xf32>
  }
}

// -----

// An output that depends on no source takes no gradient. An input that no
// gradient reaches gets zeros, and such a weight is frozen.
// CHECK-LABEL: nn.variable @idle frozen
// CHECK: func.func @step(
// CHECK-NOT: partita.gradient_of = "copy"
// CHECK: %[[ZERO:.*]] = nn.constant dense<0.000000e+00> : tensor<3xf32> {nn.pass = #nn.pass<backward>}
// CHECK: return %{{.*}}, %{{.*}}, %[[ZERO]]
module attributes {partita.function = {}} {
  nn.variable @idle parameter : tensor<3xf32> = dense<1.0> : tensor<3xf32>
  nn.variable @w parameter : tensor<3xf32> = dense<1.0> : tensor<3xf32>
  func.func @step(%x: tensor<3xf32> {nn.name = "x"}, %z: tensor<3xf32> {nn.name = "z"})
      -> (tensor<3xf32> {nn.name = "copy"}, tensor<3xf32> {nn.name = "y"}) {
    %w = nn.read @w : tensor<3xf32>
    %y = nn.mul %z, %w : tensor<3xf32>, tensor<3xf32>
    return %z, %y : tensor<3xf32>, tensor<3xf32>
  }
}

// -----

// expected-error @below {{is no function; run partita-make-function}}
module {}
