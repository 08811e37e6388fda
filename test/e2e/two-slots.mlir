// The order F F B B U, written by hand, is scheduled, simulated, proven and
// emitted, and it trains like F B F B U.

// RUN: rm -rf %t && mkdir %t
// RUN: partita compile %s --emit=schedule -o %t/schedule.mlir
// RUN: FileCheck %s < %t/schedule.mlir
// RUN: echo '{groups: [{nodes: 2, kind: cpu-core}], links: {between: ethernet-1}}' > %t/machine.yaml
// RUN: partita simulate %t/schedule.mlir --machine %t/machine.yaml | FileCheck %s --check-prefix=SIMULATED
// RUN: partita compile %s -o %t/ffbb
// RUN: partita check %t/ffbb.src/certificate.json
// RUN: %t/ffbb --synthetic --steps 4 --debug-collectives --save %t/ffbb.saved

// RUN: sed -e '/\/\/ AHEAD$/d' -e 's/\/\/ IN TURN: //' -e 's/ slot 1$//' %s > %t/fbfb.mlir
// RUN: partita compile %t/fbfb.mlir -o %t/fbfb
// RUN: not grep stride %t/fbfb.src/schedule.mlir
// RUN: %t/fbfb --synthetic --steps 4 --save %t/fbfb.saved
// RUN: cmp %t/ffbb.saved/parameters.safetensors %t/fbfb.saved/parameters.safetensors
// RUN: %t/fbfb --synthetic --steps 3 --save %t/earlier.saved
// RUN: not cmp %t/ffbb.saved/parameters.safetensors %t/earlier.saved/parameters.safetensors

// The second forward call must not take the slot of the first.
// RUN: sed 's/"slot":1/"slot":0/g' %t/ffbb.src/certificate.json > %t/one-slot.json
// RUN: not partita check %t/one-slot.json 2>&1 | FileCheck %s --check-prefix=OVERWRITTEN

// CHECK:      spmd.buffer temporary "fc1" at {{[0-9]+}} {stride = {{[1-9][0-9]*}} : i64}
// CHECK:      spmd.fragment forward
// CHECK-NOT:    spmd.communicate
// CHECK:      spmd.fragment backward
// CHECK-NOT:    spmd.communicate
// CHECK:      spmd.fragment last forward
// CHECK:        spmd.communicate all_reduce {{.*}} for result
// CHECK:      spmd.fragment last backward
// CHECK:        spmd.communicate all_reduce {{.*}} for gradients
// CHECK:      spmd.fragment update

// SIMULATED: samples/s

// OVERWRITTEN: slot

!m = tensor<2x2xf32>
#B = #nn.pass<backward>
#U = #nn.pass<update>
#rows = #dist.split<m = [data]>
#terms = #dist.split<k = [data]>
#samples = #dist.split<d0 = [data]>
#sync = #dist.sync<all_reduce [data]>

module @tiny attributes {
    dist.grid = #dist.grid<data = 2>,
    dist.micro_steps = #dist.micro_steps<axes = ["data"], sizes = [2, 2], trips = [1, 1], last = [2, 2]>,
    nn.model = "tiny", partita.batch = 8 : i64, partita.loss = "cross_entropy",
    partita.lr = 0.5 : f64, partita.optimizer = "sgd"} {
  nn.variable @a parameter : !m = dense<[[0.5, -0.25], [1.0, 0.75]]> : !m {dist.sync = #sync}
  nn.variable @b parameter : !m = dense<[[1.0, 0.5], [-0.5, 0.25]]> : !m {dist.sync = #sync}

  spmd.class @c0 ranks [0, 1]

  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call last forward batch 1 slot 1 // AHEAD
    spmd.call backward batch 0
    // IN TURN: spmd.call last forward batch 1
    spmd.call last backward batch 1 slot 1
    spmd.call update
  }

  func.func @accumulate_c0(
      %x: !m {dist.layout = #dist.layout<[[data], []]>, nn.batch_dim = 0 : i64, nn.name = "x", spmd.global = tensor<4x2xf32>},
      %labels: tensor<2xi64> {dist.layout = #dist.layout<[[data]]>, nn.batch_dim = 0 : i64, nn.label, nn.limit = 2 : i64, nn.name = "labels", spmd.global = tensor<4xi64>})
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<accumulate>} {
    %a = nn.read @a : !m
    %b = nn.read @b : !m
    %p = nn.matmul %x, %a {spmd.split = #rows} : !m, !m loc("fc1")
    %t = nn.tanh %p {spmd.split = #samples} : !m
    %y = nn.matmul %t, %b {spmd.split = #rows} : !m, !m
    %losses = nn.cross_entropy %y, %labels {axis = 1 : i64, spmd.split = #samples} : !m, tensor<2xi64>
    %mean = nn.reduce sum %losses {axes = array<i64: 0>, scale = 0.125 : f64, spmd.split = #samples} : tensor<2xf32>
    %loss = nn.accumulate 0, %mean {dist.on_partials} : tensor<f32>
    %dy = nn.cross_entropy_grad %y, %labels {axis = 1 : i64, nn.pass = #B, scale = 0.125 : f64, spmd.split = #samples} : !m, tensor<2xi64>
    %dt = nn.matmul %dy, %b {nn.pass = #B, spmd.split = #rows, transpose_b} : !m, !m
    %db = nn.matmul %t, %dy {nn.pass = #B, spmd.split = #terms, transpose_a} : !m, !m
    %gb = nn.accumulate 1, %db {dist.on_partials, nn.pass = #B} : !m
    %tt = nn.mul %t, %t {nn.pass = #B, spmd.split = #samples} : !m, !m
    %lost = nn.mul %dt, %tt {nn.pass = #B, spmd.split = #samples} : !m, !m
    %dp = nn.sub %dt, %lost {nn.pass = #B, spmd.split = #samples} : !m, !m
    %da = nn.matmul %x, %dp {nn.pass = #B, spmd.split = #terms, transpose_a} : !m, !m
    %ga = nn.accumulate 2, %da {dist.on_partials, nn.pass = #B} : !m
    return
  }

  func.func @step_c0(
      %x: !m {dist.layout = #dist.layout<[[data], []]>, nn.batch_dim = 0 : i64, nn.name = "x", spmd.global = tensor<4x2xf32>},
      %labels: tensor<2xi64> {dist.layout = #dist.layout<[[data]]>, nn.batch_dim = 0 : i64, nn.label, nn.limit = 2 : i64, nn.name = "labels", spmd.global = tensor<4xi64>})
      -> (tensor<f32> {dist.layout = #dist.layout<[]>, nn.name = "loss", spmd.global = tensor<f32>})
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %a = nn.read @a : !m
    %b = nn.read @b : !m
    %p = nn.matmul %x, %a {spmd.split = #rows} : !m, !m loc("fc1")
    %t = nn.tanh %p {spmd.split = #samples} : !m
    %y = nn.matmul %t, %b {spmd.split = #rows} : !m, !m
    %losses = nn.cross_entropy %y, %labels {axis = 1 : i64, spmd.split = #samples} : !m, tensor<2xi64>
    %mean = nn.reduce sum %losses {axes = array<i64: 0>, scale = 0.125 : f64, spmd.split = #samples} : tensor<2xf32>
    %loss = nn.accumulate 0, %mean {dist.on_partials} : tensor<f32>
    %all = spmd.all_reduce sum %loss over ["data"] : tensor<f32>
    %dy = nn.cross_entropy_grad %y, %labels {axis = 1 : i64, nn.pass = #B, scale = 0.125 : f64, spmd.split = #samples} : !m, tensor<2xi64>
    %dt = nn.matmul %dy, %b {nn.pass = #B, spmd.split = #rows, transpose_b} : !m, !m
    %db = nn.matmul %t, %dy {nn.pass = #B, spmd.split = #terms, transpose_a} : !m, !m
    %gb = nn.accumulate 1, %db {dist.on_partials, nn.pass = #B} : !m
    %tt = nn.mul %t, %t {nn.pass = #B, spmd.split = #samples} : !m, !m
    %lost = nn.mul %dt, %tt {nn.pass = #B, spmd.split = #samples} : !m, !m
    %dp = nn.sub %dt, %lost {nn.pass = #B, spmd.split = #samples} : !m, !m
    %da = nn.matmul %x, %dp {nn.pass = #B, spmd.split = #terms, transpose_a} : !m, !m
    %ga = nn.accumulate 2, %da {dist.on_partials, nn.pass = #B} : !m
    %sb = spmd.all_reduce sum %gb over ["data"] {dist.sync = #sync, nn.pass = #U} : !m
    nn.sgd @b, %sb {nn.pass = #U} : !m
    %sa = spmd.all_reduce sum %ga over ["data"] {dist.sync = #sync, nn.pass = #U} : !m
    nn.sgd @a, %sa {nn.pass = #U} : !m
    return %all : tensor<f32>
  }
}
