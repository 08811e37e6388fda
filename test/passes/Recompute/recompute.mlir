// RUN: partita-opt %s --split-input-file --partita-recompute | FileCheck %s
// RUN: partita-opt %s --split-input-file --partita-recompute --partita-recompute | FileCheck %s

// CHECK-LABEL: dist.recompute = ["act"]
// CHECK: nn.reduce
// CHECK-NEXT: %[[Y:.*]] = nn.tanh %arg0 {nn.pass = #nn.pass<backward>, nn.recomputed}
// CHECK-NEXT: nn.mul %[[Y]], %[[Y]]
module attributes {dist.recompute = ["act"]} {
  func.func @step(%x: tensor<8xf32>) -> tensor<f32> {
    %y = nn.tanh %x : tensor<8xf32> loc("act")
    %loss = nn.reduce sum %y {axes = array<i64: 0>} : tensor<8xf32> loc("loss")
    %dx = nn.mul %y, %y {nn.pass = #nn.pass<backward>} : tensor<8xf32>, tensor<8xf32> loc("act")
    return %loss : tensor<f32>
  }
}

// -----

// A module is found by its weights and spans its residual branch. Each is
// recomputed from its own input, just before its gradients.
// CHECK-LABEL: dist.recompute = ["layers.*"]
// CHECK: %[[W0:.*]] = nn.read @layers.0.w
// CHECK: %[[H:.*]] = nn.add %arg0
// CHECK: nn.reduce
// CHECK-NEXT: %[[A1:.*]] = nn.tanh %[[H]] {nn.pass = #nn.pass<backward>, nn.recomputed}
// CHECK-NEXT: %[[G:.*]] = nn.neg %[[A1]]
// CHECK-NEXT: %[[A0:.*]] = nn.tanh %arg0 {nn.pass = #nn.pass<backward>, nn.recomputed}
// CHECK-NEXT: %[[B0:.*]] = nn.div %[[A0]], %[[W0]] {nn.pass = #nn.pass<backward>, nn.recomputed}
// CHECK-NEXT: nn.mul %[[G]], %[[B0]]
module attributes {dist.recompute = ["layers.*"]} {
  nn.variable @layers.0.w parameter : tensor<8xf32> = dense<1.0> : tensor<8xf32>
  nn.variable @layers.1.w parameter : tensor<8xf32> = dense<1.0> : tensor<8xf32>
  func.func @step(%x: tensor<8xf32>) -> tensor<f32> {
    %w0 = nn.read @layers.0.w : tensor<8xf32>
    %w1 = nn.read @layers.1.w : tensor<8xf32>
    %a0 = nn.tanh %x : tensor<8xf32>
    %b0 = nn.div %a0, %w0 : tensor<8xf32>, tensor<8xf32>
    %h = nn.add %x, %b0 : tensor<8xf32>, tensor<8xf32>
    %a1 = nn.tanh %h : tensor<8xf32>
    %b1 = nn.div %a1, %w1 : tensor<8xf32>, tensor<8xf32>
    %y = nn.add %h, %b1 : tensor<8xf32>, tensor<8xf32>
    %loss = nn.reduce sum %y {axes = array<i64: 0>} : tensor<8xf32> loc("loss")
    %g1 = nn.neg %a1 {nn.pass = #nn.pass<backward>} : tensor<8xf32>
    %g0 = nn.mul %g1, %b0 {nn.pass = #nn.pass<backward>} : tensor<8xf32>, tensor<8xf32>
    return %loss : tensor<f32>
  }
}

// -----

// Statistics are kept, and so is a product that a sum may absorb.
// CHECK-LABEL: dist.recompute = ["norm"]
// CHECK: %[[MEAN:.*]] = nn.reduce
// CHECK: %[[SQUARE:.*]] = nn.mul
// CHECK: nn.reduce
// CHECK-NEXT: %[[Y:.*]] = nn.sub %[[SQUARE]], %[[MEAN]] {nn.pass = #nn.pass<backward>, nn.recomputed}
// CHECK-NEXT: nn.div %[[Y]], %[[SQUARE]]
module attributes {dist.recompute = ["norm"]} {
  func.func @step(%x: tensor<8xf32>) -> tensor<f32> {
    %mean = nn.reduce sum %x {axes = array<i64: 0>} : tensor<8xf32> loc("norm")
    %square = nn.mul %x, %x : tensor<8xf32>, tensor<8xf32> loc("norm")
    %y = nn.sub %square, %mean : tensor<8xf32>, tensor<f32> loc("norm")
    %loss = nn.reduce sum %y {axes = array<i64: 0>} : tensor<8xf32> loc("loss")
    %g = nn.div %y, %square {nn.pass = #nn.pass<backward>} : tensor<8xf32>, tensor<8xf32>
    return %loss : tensor<f32>
  }
}

// -----

// Six equal layers are cut 3 + 2 + 1: never more than three results at once.
// CHECK-LABEL: dist.recompute = ["*"]
// CHECK-COUNT-2: nn.tanh
// CHECK-NEXT: %[[Y3:.*]] = nn.tanh
// CHECK-NEXT: nn.tanh
// CHECK-NEXT: %[[Y5:.*]] = nn.tanh
// CHECK-NEXT: %[[Y6:.*]] = nn.tanh
// CHECK-NEXT: nn.reduce
// CHECK-NEXT: nn.neg %[[Y6]]
// CHECK-NEXT: nn.div %{{.*}}, %[[Y5]]
// CHECK-NEXT: nn.tanh %[[Y3]] {nn.pass = #nn.pass<backward>, nn.recomputed}
// CHECK-NEXT: nn.div
// CHECK-NEXT: nn.div %{{.*}}, %[[Y3]]
// CHECK-NEXT: nn.tanh %arg0 {nn.pass = #nn.pass<backward>, nn.recomputed}
// CHECK-NEXT: nn.tanh %{{.*}} {nn.pass = #nn.pass<backward>, nn.recomputed}
// CHECK-NOT: nn.recomputed
module attributes {dist.recompute = ["*"]} {
  func.func @step(%y0: tensor<8xf32>) -> tensor<f32> {
    %y1 = nn.tanh %y0 : tensor<8xf32>
    %y2 = nn.tanh %y1 : tensor<8xf32>
    %y3 = nn.tanh %y2 : tensor<8xf32>
    %y4 = nn.tanh %y3 : tensor<8xf32>
    %y5 = nn.tanh %y4 : tensor<8xf32>
    %y6 = nn.tanh %y5 : tensor<8xf32>
    %loss = nn.reduce sum %y6 {axes = array<i64: 0>} : tensor<8xf32> loc("loss")
    %g6 = nn.neg %y6 {nn.pass = #nn.pass<backward>} : tensor<8xf32>
    %g5 = nn.div %g6, %y5 {nn.pass = #nn.pass<backward>} : tensor<8xf32>, tensor<8xf32>
    %g4 = nn.div %g5, %y4 {nn.pass = #nn.pass<backward>} : tensor<8xf32>, tensor<8xf32>
    %g3 = nn.div %g4, %y3 {nn.pass = #nn.pass<backward>} : tensor<8xf32>, tensor<8xf32>
    %g2 = nn.div %g3, %y2 {nn.pass = #nn.pass<backward>} : tensor<8xf32>, tensor<8xf32>
    %g1 = nn.div %g2, %y1 {nn.pass = #nn.pass<backward>} : tensor<8xf32>, tensor<8xf32>
    return %loss : tensor<f32>
  }
}

// -----

// The loss is a result of the forward pass, also where a pattern selects it.
// CHECK-LABEL: dist.recompute = ["root"]
// CHECK: %[[LOSS:.*]] = nn.sqrt
// CHECK-NOT: nn.recomputed
// CHECK: return %[[LOSS]]
module attributes {dist.recompute = ["root"]} {
  func.func @step(%x: tensor<f32>) -> tensor<f32> {
    %loss = nn.sqrt %x : tensor<f32> loc("root")
    %g = nn.neg %loss {nn.pass = #nn.pass<backward>} : tensor<f32>
    return %loss : tensor<f32>
  }
}
