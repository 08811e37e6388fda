// RUN: partita-opt %s -split-input-file -partita-offload | partita-opt -split-input-file -partita-verify-schedule | FileCheck %s

// CHECK: spmd.class @c0 {{.*}}arena_bytes = 512 : i64, host_bytes = 256 : i64
// CHECK: %[[W:.*]] = spmd.buffer variable "w" at host 0 {{.*}}offloaded = "frozen"
// CHECK-NEXT: spmd.buffer temporary "y" at 0
// CHECK-NEXT: spmd.record 0 on compute
// CHECK-NEXT: spmd.wait 0 on upload
// CHECK-NEXT: spmd.copy upload %[[W]] at 256
// CHECK-NEXT: spmd.record 1 on upload
// CHECK-NEXT: spmd.wait 1 on compute
// CHECK-NEXT: spmd.launch "nn.relu" {{.*}}staged = array<i64: 256, -1>
// CHECK-NEXT: return
module attributes {dist.grid = #dist.grid<data = 1>, dist.offload = ["frozen"]} {
  nn.variable @w frozen : tensor<64xf32> = dense<1.0> : tensor<64xf32>
  spmd.class @c0 ranks [0] {arena_bytes = 512 : i64, persistent_bytes = 256 : i64}
  func.func @eval_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<eval>} {
    %w = spmd.buffer variable "w" at 0 of tensor<64xf32> {layout = #dist.layout<[[]]>} : memref<64xf32>
    %y = spmd.buffer temporary "y" at 256 : memref<64xf32>
    spmd.launch "nn.relu" on compute(%w) -> (%y) : (memref<64xf32>) -> (memref<64xf32>)
    return
  }
}

// -----

// Three weights are in flight at once. The one that is used twice is copied once,
// and the fourth replaces the one that was used least recently.
// CHECK-LABEL: func.func @step_c0
// CHECK: spmd.copy upload %0 at 256
// CHECK: spmd.copy upload %1 at 512
// CHECK: spmd.copy upload %2 at 768
// CHECK: compute(%0)
// CHECK: compute(%1)
// CHECK-NEXT: spmd.record [[FREE:.*]] on compute
// CHECK-NEXT: spmd.wait [[FREE]] on upload
// CHECK-NEXT: spmd.copy upload %3 at 512
// CHECK-NOT: spmd.copy
module attributes {dist.grid = #dist.grid<data = 1>, dist.offload = ["frozen"]} {
  nn.variable @a frozen : tensor<64xf32> = dense<1.0> : tensor<64xf32>
  nn.variable @b frozen : tensor<64xf32> = dense<1.0> : tensor<64xf32>
  nn.variable @c frozen : tensor<64xf32> = dense<1.0> : tensor<64xf32>
  nn.variable @d frozen : tensor<64xf32> = dense<1.0> : tensor<64xf32>
  spmd.class @c0 ranks [0] {arena_bytes = 1280 : i64, persistent_bytes = 1024 : i64}
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %a = spmd.buffer variable "a" at 0 of tensor<64xf32> {layout = #dist.layout<[[]]>} : memref<64xf32>
    %b = spmd.buffer variable "b" at 256 of tensor<64xf32> {layout = #dist.layout<[[]]>} : memref<64xf32>
    %c = spmd.buffer variable "c" at 512 of tensor<64xf32> {layout = #dist.layout<[[]]>} : memref<64xf32>
    %d = spmd.buffer variable "d" at 768 of tensor<64xf32> {layout = #dist.layout<[[]]>} : memref<64xf32>
    %y = spmd.buffer temporary "y" at 1024 : memref<64xf32>
    spmd.launch "nn.relu" on compute(%a) -> (%y) : (memref<64xf32>) -> (memref<64xf32>)
    spmd.launch "nn.relu" on compute(%b) -> (%y) : (memref<64xf32>) -> (memref<64xf32>)
    spmd.launch "nn.relu" on compute(%c) -> (%y) : (memref<64xf32>) -> (memref<64xf32>)
    spmd.launch "nn.relu" on compute(%a) -> (%y) : (memref<64xf32>) -> (memref<64xf32>)
    spmd.launch "nn.relu" on compute(%d) -> (%y) : (memref<64xf32>) -> (memref<64xf32>)
    return
  }
}
