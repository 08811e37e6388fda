// Updates that wait for the global norm: both ranks have all of a's gradient,
// and each has a shard of b's.
// RUN: partita-opt %s -partita-schedule-program -partita-verify-schedule -o %t
// RUN: FileCheck %s --implicit-check-not=previous < %t

// CHECK-DAG: %[[SUM:.*]] = spmd.buffer temporary "gradient squares" {{.*}} : memref<f64>
// CHECK-DAG: %[[NORM:.*]] = spmd.buffer result "gradient_norm"
// CHECK-DAG: %[[K:.*]] = spmd.buffer temporary "gradient factor"
// CHECK: label "push bucket 1: b"
// CHECK: spmd.launch "nn.fused" on compute() -> (%[[SUM]])
// CHECK: spmd.wait
// CHECK-NEXT: spmd.launch "sum_of_squares" {{.*}} -> (%[[SUM]]) {copies = 2 : i64}
// CHECK-NEXT: spmd.wait
// CHECK-NEXT: spmd.launch "sum_of_squares" {{.*}} {copies = 1 : i64} {{.*}}parts = array<i64: 16, 16>
// CHECK: spmd.communicate all_reduce sum %[[SUM]] on comm over ["data"]
// CHECK: spmd.launch "nn.fused" on compute(%[[SUM]]) -> (%[[NORM]], %[[K]])
// CHECK-COUNT-2: spmd.launch "nn.sgd" on compute({{.*}}, %[[K]]) ->
// CHECK: label "fetch bucket 1: b"

// The verifier finds seeded faults.
// RUN: sed '/copies = 1/p' %t | not partita-opt -partita-verify-schedule 2>&1 | FileCheck %s --check-prefix=TWICE
// RUN: sed '/copies = 1/d' %t | not partita-opt -partita-verify-schedule 2>&1 | FileCheck %s --check-prefix=NEVER
// RUN: sed -e '/copies = 1/{h;d}' -e '/"nn.sgd"/G' %t | not partita-opt -partita-verify-schedule 2>&1 | FileCheck %s --check-prefix=LATE
// RUN: sed -e '/copies = 1/{h;d}' -e '/"nn.sgd"/{x;G}' %t | not partita-opt -partita-verify-schedule 2>&1 | FileCheck %s --check-prefix=STALE
// TWICE: the gradient norm counts 'gradients of bucket 1' 2 times
// NEVER: the gradient norm counts 'gradients of bucket 1' 0 times
// LATE: the gradient norm grows after an update
// STALE: the update does not wait for the gradient norm

// RUN: sed 's/clip_norm = 1/clip_norm = -1/' %s | not partita-opt -partita-schedule-program 2>&1 | FileCheck %s --check-prefix=LIMIT
// LIMIT: partita.clip_norm is -1.000000e+00 : f64, expected a positive, finite float

module attributes {dist.grid = #dist.grid<data = 2>, partita.clip_norm = 1.0 : f64} {
  spmd.class @c0 ranks [0, 1]
  nn.variable @a parameter : tensor<20xf32> = dense<1.0> : tensor<20xf32>
  nn.variable @b parameter : tensor<20xf32> = dense<1.0> : tensor<20xf32>
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call backward batch 0
    spmd.call update
  }
  func.func @step_c0(%x: tensor<2x20xf32> {nn.name = "x", dist.layout = #dist.layout<[[data], []]>, spmd.global = tensor<4x20xf32>})
      -> (tensor<f32> {nn.name = "loss", dist.layout = #dist.layout<[]>, spmd.global = tensor<f32>})
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %l = nn.reduce sum %x {axes = array<i64: 0, 1>} : tensor<2x20xf32>
    %loss = spmd.all_reduce sum %l over ["data"] : tensor<f32>
    %ga = nn.reduce sum %x {axes = array<i64: 0>, nn.pass = #nn.pass<backward>} : tensor<2x20xf32>
    %gb = nn.reduce sum %x {axes = array<i64: 0>, nn.pass = #nn.pass<backward>} : tensor<2x20xf32>
    %sa = spmd.all_reduce sum %ga over ["data"] {nn.pass = #nn.pass<backward>} : tensor<20xf32>
    nn.sgd @a, %sa {nn.pass = #nn.pass<update>} : tensor<20xf32>
    %sb = spmd.all_reduce sum %gb over ["data"] {dist.sync = #dist.sync<parameter_server [data]>, nn.pass = #nn.pass<backward>} : tensor<20xf32>
    nn.sgd @b, %sb {nn.pass = #nn.pass<update>} : tensor<20xf32>
    return %loss : tensor<f32>
  }
}
