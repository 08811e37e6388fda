// RUN: partita-opt %s -split-input-file -partita-prune-waits -partita-verify-schedule | FileCheck %s

// CHECK-LABEL: func.func @step_c0
// CHECK: spmd.record 0 on compute
// CHECK-NEXT: spmd.wait 0 on comm
// CHECK-NEXT: spmd.communicate {{.*}} label "a"
// CHECK-NEXT: spmd.communicate {{.*}} label "b"
// CHECK-NEXT: spmd.record 3 on comm
// CHECK-NEXT: spmd.wait 3 on compute
// CHECK-NEXT: spmd.launch "nn.fused"
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0, 1] {arena_bytes = 128 : i64, persistent_bytes = 0 : i64}
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %a = spmd.buffer temporary "a" at 0 : memref<4xf32>
    %b = spmd.buffer result "b" at 64 of tensor<4xf32> {layout = #dist.layout<[[]]>} : memref<4xf32>
    spmd.launch "nn.fill" on compute() -> (%a) : () -> (memref<4xf32>)
    spmd.launch "nn.fill" on compute() -> (%b) : () -> (memref<4xf32>)
    spmd.record 0 on compute
    spmd.wait 0 on comm
    spmd.communicate all_reduce sum %a on comm over ["data"] label "a" : memref<4xf32>
    spmd.record 1 on comm
    spmd.record 2 on compute
    spmd.wait 2 on comm
    spmd.communicate all_reduce sum %b on comm over ["data"] label "b" : memref<4xf32>
    spmd.record 3 on comm
    spmd.wait 1 on compute
    spmd.wait 3 on compute
    spmd.launch "nn.fused" on compute(%a, %b) -> (%b) : (memref<4xf32>, memref<4xf32>) -> (memref<4xf32>)
    return
  }
}

// -----

// A bucket that arrives before the loss has been waited for with the loss; one
// that arrives later has not.
// CHECK-LABEL: func.func @step_c0
// CHECK-NOT: previous
// CHECK: spmd.launch "nn.softmax" on compute(%{{.*}}) -> (%[[Y:.*]])
// CHECK-NEXT: spmd.wait 1 on compute {previous}
// CHECK-NEXT: spmd.launch "nn.fused"
// CHECK-NOT: spmd.record 0
// CHECK: spmd.wait 2 on compute
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0, 1] {arena_bytes = 256 : i64, persistent_bytes = 128 : i64}
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %p = spmd.buffer bucket "p" at 0 : memref<4xf32>
    %q = spmd.buffer bucket "q" at 64 : memref<4xf32>
    %y = spmd.buffer temporary "y" at 128 : memref<4xf32>
    %l = spmd.buffer result "loss" at 192 of tensor<4xf32> {layout = #dist.layout<[[]]>} : memref<4xf32>
    spmd.wait 0 on compute {previous}
    spmd.launch "nn.softmax" on compute(%p) -> (%y) : (memref<4xf32>) -> (memref<4xf32>)
    spmd.wait 1 on compute {previous}
    spmd.launch "nn.fused" on compute(%y, %q) -> (%l) : (memref<4xf32>, memref<4xf32>) -> (memref<4xf32>)
    spmd.record 3 on compute
    spmd.wait 3 on comm
    spmd.communicate all_reduce sum %p on comm over ["data"] label "p" : memref<4xf32>
    spmd.record 0 on comm
    spmd.communicate all_reduce sum %l on comm over ["data"] label "loss" : memref<4xf32>
    spmd.record 2 on comm
    spmd.communicate all_reduce sum %q on comm over ["data"] label "q" : memref<4xf32>
    spmd.record 1 on comm
    spmd.wait 2 on compute
    return
  }
}

// -----

// Bytes that are used again: what is written into them waits, whoever reads the
// result. Of two events that both would do, the early one is waited for.
// CHECK-LABEL: func.func @predict_c0
// CHECK: label "first"
// CHECK-NEXT: spmd.record 1 on comm
// CHECK-NEXT: spmd.communicate {{.*}} label "second"
// CHECK-NEXT: spmd.wait 1 on compute
// CHECK-NEXT: spmd.launch "nn.fill"
// CHECK-NEXT: return
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0, 1] {arena_bytes = 192 : i64, persistent_bytes = 0 : i64}
  func.func @predict_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<predict>} {
    %a = spmd.buffer temporary "a" at 0 : memref<32xf32>
    %b = spmd.buffer temporary "b" at 64 : memref<2xf32>
    %c = spmd.buffer bucket "c" at 128 : memref<4xf32>
    spmd.launch "nn.fill" on compute() -> (%a) : () -> (memref<32xf32>)
    spmd.record 0 on compute
    spmd.wait 0 on comm
    spmd.communicate all_reduce sum %a on comm over ["data"] label "first" : memref<32xf32>
    spmd.record 1 on comm
    spmd.communicate all_reduce sum %c on comm over ["data"] label "second" : memref<4xf32>
    spmd.record 2 on comm
    spmd.wait 1 on compute
    spmd.wait 2 on compute
    spmd.launch "nn.fill" on compute() -> (%b) : () -> (memref<2xf32>)
    return
  }
}

// -----

// Ranks that issue the same wait for the same, also where the bytes that are sent
// are nobody else's.
// CHECK-LABEL: func.func @predict_c0
// CHECK: spmd.wait 0 on comm
// CHECK-LABEL: func.func @predict_c1
// CHECK: spmd.wait 0 on comm
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0] {arena_bytes = 128 : i64, persistent_bytes = 0 : i64}
  spmd.class @c1 ranks [1] {arena_bytes = 128 : i64, persistent_bytes = 0 : i64}
  func.func @predict_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<predict>} {
    %a = spmd.buffer temporary "a" at 0 : memref<4xf32>
    %b = spmd.buffer bucket "b" at 64 : memref<4xf32>
    spmd.launch "nn.fill" on compute() -> (%a) : () -> (memref<4xf32>)
    spmd.record 0 on compute
    spmd.wait 0 on comm
    spmd.communicate all_reduce sum %b on comm over ["data"] label "b" : memref<4xf32>
    return
  }
  func.func @predict_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<predict>} {
    %a = spmd.buffer temporary "a" at 0 : memref<4xf32>
    %b = spmd.buffer bucket "b" at 0 : memref<4xf32>
    spmd.launch "nn.fill" on compute() -> (%a) : () -> (memref<4xf32>)
    spmd.record 0 on compute
    spmd.wait 0 on comm
    spmd.communicate all_reduce sum %b on comm over ["data"] label "b" : memref<4xf32>
    return
  }
}
