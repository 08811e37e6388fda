// Classes that train different parameters run different operations, and each
// has buckets and an order of its own.
// RUN: partita-opt %s -partita-verify-partition -partita-schedule-program=bucket-bytes=1 -partita-prune-waits -partita-verify-schedule | FileCheck %s

// CHECK-LABEL: func.func @step_c0
// CHECK:         all_reduce {{.*}} label "bucket 0: a" : memref<4xf32> for gradients
// CHECK-NOT:     spmd.communicate
// CHECK-LABEL: func.func @step_c1
// CHECK:         all_reduce {{.*}} label "bucket 0: c" : memref<4xf32> for gradients
// CHECK:         all_reduce {{.*}} label "bucket 1: b" : memref<4xf32> for gradients
// CHECK-NOT:     spmd.communicate

#rows = #dist.layout<[[data], []]>
#split = #dist.split<d0 = [data]>
#sync = #dist.sync<all_reduce [data]>

module attributes {dist.grid = #dist.grid<stage = 2, data = 2>} {
  nn.variable @a parameter : tensor<4xf32> = dense<1.0> : tensor<4xf32>
  nn.variable @b parameter : tensor<4xf32> = dense<1.0> : tensor<4xf32>
  nn.variable @c parameter : tensor<4xf32> = dense<1.0> : tensor<4xf32>
  spmd.class @c0 ranks [0, 1]
  spmd.class @c1 ranks [2, 3]

  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call backward batch 0
    spmd.call update
  }
  func.func @step_c0(%x: tensor<2x4xf32> {dist.layout = #rows, nn.name = "x", spmd.global = tensor<4x4xf32>})
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %da = nn.reduce sum %x {axes = array<i64: 0>, spmd.split = #split} : tensor<2x4xf32>
    %ga = spmd.all_reduce sum %da over ["data"] {dist.sync = #sync} : tensor<4xf32>
    nn.sgd @a, %ga {nn.pass = #nn.pass<update>} : tensor<4xf32>
    return
  }

  spmd.schedule @c1 {
    spmd.call forward batch 0
    spmd.call backward batch 0
    spmd.call update
  }
  func.func @step_c1(%z: tensor<3x4xf32> {dist.layout = #rows, nn.name = "z", spmd.global = tensor<6x4xf32>})
      attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    %dc = nn.reduce sum %z {axes = array<i64: 0>, spmd.split = #split} : tensor<3x4xf32>
    %p = nn.softmax %z {axis = 1 : i64, spmd.split = #split} : tensor<3x4xf32>
    %db = nn.reduce sum %p {axes = array<i64: 0>, spmd.split = #split} : tensor<3x4xf32>
    %gb = spmd.all_reduce sum %db over ["data"] {dist.sync = #sync} : tensor<4xf32>
    nn.sgd @b, %gb {nn.pass = #nn.pass<update>} : tensor<4xf32>
    %gc = spmd.all_reduce sum %dc over ["data"] {dist.sync = #sync} : tensor<4xf32>
    nn.sgd @c, %gc {nn.pass = #nn.pass<update>} : tensor<4xf32>
    return
  }
}
