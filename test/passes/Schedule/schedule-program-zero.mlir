// ZeRO 3: a and b are gathered before the forward pass, and b again for the
// backward pass, which does not read a. Each rank keeps half of everything.
// RUN: partita-opt %s -partita-schedule-program=bucket-bytes=1 -partita-prune-waits -partita-verify-schedule | FileCheck %s
// RUN: partita-opt %s -partita-schedule-program="bucket-bytes=1 overlap=false" -partita-verify-schedule | FileCheck %s --check-prefix=OFF

// CHECK: spmd.class @c0 {{.*}}persistent_bytes = 576
// CHECK-DAG: %[[A:.*]] = spmd.buffer bucket "own parameters of bucket 1" {{.*}} {bucket = #spmd.bucket<number = 1, holds = parameters{{.*}}>, shard = #spmd.shard<axes = ["data"], elements = 32>} : memref<16xf32>
// CHECK-DAG: %[[GA:.*]] = spmd.buffer bucket "own gradients of bucket 1" {{.*}} : memref<16xf32>
// CHECK-DAG: spmd.buffer variable "a" {{.*}}shard = {{.*}} : memref<0xf32>
// CHECK-DAG: spmd.buffer gathered "a" {{.*}} : memref<32xf32>
// CHECK-DAG: spmd.buffer unreduced "a" {{.*}} : memref<32xf32>
// CHECK: spmd.launch "copy" on comm(%[[A]]) -> (%[[WHOLE:.*]]) attributes {axes = ["data"], parts = array<i64: 16, 16>
// CHECK-NEXT: spmd.communicate all_gather sum %[[WHOLE]] {{.*}} "gather bucket 1: a"
// CHECK-NEXT: spmd.record [[HAS_A:.*]] on comm
// The next bucket travels while the first is computed with.
// CHECK: "gather bucket 0: b"
// CHECK: spmd.wait [[HAS_A]] on compute
// CHECK-NEXT: spmd.launch "nn.mul"
// CHECK: "gather bucket 0: b"
// CHECK-NOT: "gather
// CHECK: "push bucket 0: b"
// CHECK: spmd.communicate reduce_scatter sum %[[G:.*]] on comm {{.*}} "push bucket 1: a"
// CHECK-NEXT: spmd.launch "nn.accumulate" on comm(%[[G]]) -> (%[[GA]])
// CHECK: spmd.launch "nn.sgd" on comm(%[[A]], %[[GA]]) -> (%[[A]])
// CHECK-NOT: all_gather

// OFF: "gather bucket 1: a"
// OFF-NEXT: spmd.record [[HAS_A:.*]] on comm
// OFF-NEXT: spmd.wait [[HAS_A]] on compute
// OFF-NEXT: spmd.launch "nn.mul"
// OFF: "gather bucket 0: b"
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0, 1]
  nn.variable @a parameter : tensor<32xf32> = dense<1.0> : tensor<32xf32> {dist.sync = #dist.sync<zero3 [data]>}
  nn.variable @b parameter : tensor<32xf32> = dense<1.0> : tensor<32xf32> {dist.sync = #dist.sync<zero3 [data]>}
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call backward batch 0
    spmd.call update
  }
  func.func @step_c0(%x: tensor<2x32xf32> {nn.name = "x", dist.layout = #dist.layout<[[data], []]>, spmd.global = tensor<4x32xf32>})
      -> (tensor<f32> {nn.name = "loss", dist.layout = #dist.layout<[]>, spmd.global = tensor<f32>})
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %a = nn.read @a : tensor<32xf32>
    %b = nn.read @b : tensor<32xf32>
    %s = nn.mul %x, %a : tensor<2x32xf32>, tensor<32xf32> loc("/first")
    %t = nn.mul %s, %b : tensor<2x32xf32>, tensor<32xf32> loc("/second")
    %l = nn.reduce sum %t {axes = array<i64: 0, 1>} : tensor<2x32xf32> loc("loss")
    %loss = spmd.all_reduce sum %l over ["data"] : tensor<f32> loc("loss")
    %gb = nn.reduce sum %s {axes = array<i64: 0>, nn.pass = #nn.pass<backward>} : tensor<2x32xf32> loc("/second")
    %d = nn.mul %x, %b {nn.pass = #nn.pass<backward>} : tensor<2x32xf32>, tensor<32xf32> loc("/first")
    %ga = nn.reduce sum %d {axes = array<i64: 0>, nn.pass = #nn.pass<backward>} : tensor<2x32xf32> loc("/first")
    %sa = spmd.all_reduce sum %ga over ["data"] {dist.sync = #dist.sync<zero3 [data]>, nn.pass = #nn.pass<backward>} : tensor<32xf32>
    nn.sgd @a, %sa {nn.pass = #nn.pass<update>} : tensor<32xf32>
    %sb = spmd.all_reduce sum %gb over ["data"] {dist.sync = #dist.sync<zero3 [data]>, nn.pass = #nn.pass<backward>} : tensor<32xf32>
    nn.sgd @b, %sb {nn.pass = #nn.pass<update>} : tensor<32xf32>
    return %loss : tensor<f32>
  }
}
