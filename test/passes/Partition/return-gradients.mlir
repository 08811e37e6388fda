// RUN: partita-opt %s -split-input-file -partita-return-gradients | FileCheck %s

// CHECK-LABEL: func.func @step(
// CHECK-SAME: %[[DY:[a-z0-9]+]]: tensor<3xf32>
// CHECK-SAME: {dist.layout = #dist.layout<{{\[\[}}]]>, nn.name = "w.grad", partita.gradient_of = "w"}
// CHECK-NEXT: %[[Y:.*]] = nn.read @w
// CHECK-NEXT: return %[[Y]], %[[DY]]
module attributes {partita.function = {}} {
  nn.variable @w parameter : tensor<3xf32> = dense<1.0> : tensor<3xf32>
  func.func @step(%dy: tensor<3xf32> {partita.gradient_of = "y"}) -> (tensor<3xf32> {nn.name = "y"}) {
    %y = nn.read @w : tensor<3xf32>
    nn.update "export" {} @w [], %dy {nn.pass = #nn.pass<update>} : tensor<3xf32>
    return %y : tensor<3xf32>
  }
}

// -----

// The backward pass reads and transposes a weight in rows itself.
// CHECK-LABEL: func.func @step(
// CHECK-NEXT: %[[W:.*]] = nn.read @w :
// CHECK-NEXT: %[[AGAIN:.*]] = nn.read @w {nn.pass = #nn.pass<backward>}
// CHECK-NEXT: %[[T:.*]] = nn.transpose %[[W]]
// CHECK-NEXT: nn.mul %{{.*}}, %[[T]] :
// CHECK-NEXT: %[[T2:.*]] = nn.transpose %[[AGAIN]] {nn.pass = #nn.pass<backward>
// CHECK-NEXT: nn.mul %{{.*}}, %[[T2]]
module attributes {dist.grid = #dist.grid<data = 2>, partita.function = {weights = "rows"}} {
  nn.variable @w frozen : tensor<2x2xf32> = dense<1.0> : tensor<2x2xf32> {dist.layout = #dist.layout<[[data], []]>}
  func.func @step(%x: tensor<2x2xf32>, %dy: tensor<2x2xf32> {partita.gradient_of = "y"})
      -> (tensor<2x2xf32> {nn.name = "y"}, tensor<2x2xf32> {partita.gradient_of = "x"}) {
    %w = nn.read @w : tensor<2x2xf32>
    %t = nn.transpose %w {permutation = array<i64: 1, 0>} : tensor<2x2xf32>
    %y = nn.mul %x, %t : tensor<2x2xf32>, tensor<2x2xf32>
    %dx = nn.mul %dy, %t {nn.pass = #nn.pass<backward>} : tensor<2x2xf32>, tensor<2x2xf32>
    return %y, %dx : tensor<2x2xf32>, tensor<2x2xf32>
  }
}
