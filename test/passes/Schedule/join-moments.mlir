// RUN: partita-opt %s --split-input-file --partita-join-moments | FileCheck %s

// CHECK-LABEL: data = 2
// CHECK: spmd.all_reduce {{.*}} tensor<3xf64>
// CHECK-NEXT: spmd.all_reduce {{.*}} tensor<3xf64>
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0, 1]
  func.func @step_c0(%x: tensor<4x3xf32>, %g: tensor<3xf32>) -> tensor<4x3xf32>
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %p = nn.reduce sum %x {axes = array<i64: 0>, scale = 0.125} : tensor<4x3xf32>
    %m = spmd.all_reduce sum %p over ["data"] : tensor<3xf32>
    %q = nn.variance %x, %m {axes = array<i64: 0>, scale = 0.125} : tensor<4x3xf32>, tensor<3xf32>
    %v = spmd.all_reduce sum %q over ["data"] : tensor<3xf32>
    %y = nn.normalize %x, %m, %v, %g, %g {axis = 1 : i64, eps = 0.1} : tensor<4x3xf32>, tensor<3xf32>
    return %y : tensor<4x3xf32>
  }
}

// -----

// CHECK-LABEL: data = 3
module attributes {dist.grid = #dist.grid<data = 3>} {
  spmd.class @c0 ranks [0, 1]
  spmd.class @c1 ranks [2]
  // CHECK-LABEL: @step_c0
  // CHECK: %[[M:.*]] = nn.reduce {{.*}}scale = 2.5{{0*}}e-01
  // CHECK-NEXT: nn.variance %arg0, %[[M]] {{.*}}scale = 2.5{{0*}}e-01
  // CHECK: arith.constant 5.0{{0*}}e-01 : f64
  // CHECK: spmd.all_reduce {{.*}} tensor<3xf64>
  // CHECK-NEXT: spmd.all_reduce {{.*}} tensor<3xf64>
  func.func @step_c0(%x: tensor<4x3xf32>, %g: tensor<3xf32>) -> tensor<4x3xf32>
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %p = nn.reduce sum %x {axes = array<i64: 0>, scale = 0.125} : tensor<4x3xf32>
    %m = spmd.all_reduce sum %p over ["data"] : tensor<3xf32>
    %q = nn.variance %x, %m {axes = array<i64: 0>, scale = 0.125} : tensor<4x3xf32>, tensor<3xf32>
    %v = spmd.all_reduce sum %q over ["data"] : tensor<3xf32>
    %y = nn.normalize %x, %m, %v, %g, %g {axis = 1 : i64, eps = 0.1} : tensor<4x3xf32>, tensor<3xf32>
    return %y : tensor<4x3xf32>
  }
  // A class without samples sends the same message.
  // CHECK-LABEL: @step_c1
  // CHECK: spmd.all_reduce {{.*}} tensor<3xf64>
  // CHECK-NEXT: spmd.all_reduce {{.*}} tensor<3xf64>
  func.func @step_c1() -> tensor<3xf32>
      attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    %p = nn.constant dense<0.0> : tensor<3xf32>
    %m = spmd.all_reduce sum %p over ["data"] : tensor<3xf32>
    %q = nn.constant dense<0.0> : tensor<3xf32>
    %v = spmd.all_reduce sum %q over ["data"] : tensor<3xf32>
    return %v : tensor<3xf32>
  }
}
