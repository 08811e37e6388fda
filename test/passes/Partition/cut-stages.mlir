// RUN: partita-opt %s --split-input-file --verify-diagnostics --partita-cut-stages | FileCheck %s

// CHECK:       #dist.grid<pipe = 2, data = 1>
// CHECK-LABEL: func.func @predict_p0(
// CHECK-NEXT:    spmd.begin forward
// CHECK-NEXT:    %[[H:.*]] = nn.relu %arg0
// CHECK-NEXT:    spmd.send %[[H]] on 0 to 1
// CHECK-NEXT:    return{{$}}
// CHECK-LABEL: func.func @predict_p1(
// CHECK-NEXT:    spmd.begin forward stage 1
// CHECK-NEXT:    %[[H:.*]] = spmd.receive on 0 from 0
// CHECK-NEXT:    %[[Y:.*]] = nn.tanh %[[H]]
// CHECK-NEXT:    return %[[Y]]
module attributes {dist.grid = #dist.grid<data = 1>, dist.pipeline = #dist.pipeline<placement = [0, 1], order = gpipe>} {
  func.func @predict(%x: tensor<4xf32>) -> tensor<4xf32> {
    %h = nn.relu %x {dist.stage = 0} : tensor<4xf32>
    %y = nn.tanh %h {dist.stage = 1} : tensor<4xf32>
    return %y : tensor<4xf32>
  }
}

// -----

// A mask is computed by each stage that uses it, a skip connection goes straight
// to its user, and the narrower pipeline ranks name their own axes.
// CHECK:       #dist.grid<pipe = 3, data = 3 on [0], data_2 = 2 on [2]>
// CHECK-LABEL: func.func @predict_p0(
// CHECK-SAME:    #dist.layout<{{\[\[}}]]>
// CHECK:         nn.neg %arg0
// CHECK:         spmd.send %[[A:.*]] on 0 to 1 {reshard = #spmd.reshard<from = <{{\[\[}}data]]>, to = <{{\[\[}}]]>
// CHECK-NEXT:    spmd.send %[[A]] on 1 to 2 {reshard = #spmd.reshard<from = <{{\[\[}}data]]>, to = <{{\[\[}}data_2]]>
// CHECK-LABEL: func.func @predict_p1(
// CHECK-NOT:     nn.neg
// CHECK:         nn.tanh %{{.*}} : tensor
// CHECK-LABEL: func.func @predict_p2(
// CHECK:         spmd.receive on 1 from 0
// CHECK-NEXT:    spmd.receive on 2 from 1
// CHECK-NEXT:    nn.neg %arg0 {dist.split = #dist.split<d0 = [data_2]>}
#rows = #dist.split<d0 = [data]>
module attributes {dist.grid = #dist.grid<data = 3>, dist.pipeline = #dist.pipeline<placement = [0, 1, 2], order = gpipe, widths = [3, 1, 2]>} {
  func.func @predict(%x: tensor<6xf32> {dist.layout = #dist.layout<[[data]]>}) -> tensor<6xf32> {
    %mask = nn.neg %x {dist.split = #rows} : tensor<6xf32>
    %a = nn.relu %mask {dist.split = #rows, dist.stage = 0} : tensor<6xf32>
    %b = nn.tanh %a {dist.split = #rows, dist.stage = 1} : tensor<6xf32>
    %c = nn.add %a, %b {dist.split = #rows, dist.stage = 2} : tensor<6xf32>, tensor<6xf32>
    %y = nn.mul %c, %mask {dist.split = #rows, dist.stage = 2} : tensor<6xf32>, tensor<6xf32>
    return %y : tensor<6xf32>
  }
}

// -----

// Both holders of a tied weight update it with the one sum of its gradients, and
// both return the loss.
// CHECK:       nn.variable @w parameter {{.*}} {dist.held_by = array<i64: 0, 1>}
// CHECK-LABEL: func.func @step_p0(
// CHECK:         spmd.begin backward
// CHECK-NEXT:    %[[TERM:.*]] = spmd.receive on 1 from 1
// CHECK-NEXT:    %[[G:.*]] = nn.add %[[TERM]]
// CHECK-NEXT:    spmd.send %[[G]] on 3 to 1 for gradients
// CHECK-NEXT:    spmd.begin update
// CHECK-NEXT:    %[[LOSS:.*]] = spmd.receive on 2 from 1 for result
// CHECK-NEXT:    nn.sgd @w, %[[G]]
// CHECK-NEXT:    return %[[LOSS]]
// CHECK-LABEL: func.func @step_p1(
// CHECK:         spmd.begin update
// CHECK-NEXT:    %[[G:.*]] = spmd.receive on 3 from 0 for gradients
// CHECK-NEXT:    nn.sgd @w, %[[G]]
module attributes {dist.grid = #dist.grid<data = 1>, dist.pipeline = #dist.pipeline<placement = [0, 1], order = gpipe>} {
  nn.variable @w parameter : tensor<f32> = dense<1.0> : tensor<f32>
  func.func @step(%x: tensor<f32>) -> tensor<f32> {
    %w = nn.read @w : tensor<f32>
    %h = nn.mul %x, %w {dist.stage = 0} : tensor<f32>, tensor<f32>
    %loss = nn.mul %h, %w {dist.stage = 1} : tensor<f32>, tensor<f32>
    %term = nn.mul %x, %w {dist.stage = 1, nn.pass = #nn.pass<backward>} : tensor<f32>, tensor<f32>
    %g = nn.add %term, %h {dist.stage = 0, nn.pass = #nn.pass<backward>} : tensor<f32>, tensor<f32>
    nn.sgd @w, %g {nn.pass = #nn.pass<update>} : tensor<f32>
    return %loss : tensor<f32>
  }
}

// -----

module attributes {dist.grid = #dist.grid<data = 1>, dist.pipeline = #dist.pipeline<placement = [0, 1], order = gpipe>} {
  nn.variable @mean state : tensor<f32> = dense<0.0> : tensor<f32>
  func.func @step(%x: tensor<f32>) -> tensor<f32> {
    %mean = nn.read @mean : tensor<f32>
    %h = nn.add %x, %mean {dist.stage = 0} : tensor<f32>, tensor<f32>
    // expected-error @+1 {{'mean' changes in the forward pass, but several stages use it}}
    nn.assign @mean, %h {dist.stage = 1} : tensor<f32>
    return %h : tensor<f32>
  }
}
