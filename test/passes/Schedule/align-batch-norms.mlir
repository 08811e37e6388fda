// RUN: partita-opt %s -split-input-file -partita-align-batch-norms | FileCheck %s

// CHECK-LABEL: func.func @step_c0
// CHECK-NEXT: %[[PA:.*]] = nn.reduce
// CHECK-NEXT: nn.relu
// CHECK-NEXT: %[[PC:.*]] = nn.reduce
// CHECK-NEXT: spmd.all_reduce  sum %[[PA]]
// CHECK-NEXT: spmd.all_reduce  sum %[[PC]]
// CHECK-NEXT: nn.normalize

module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0, 1]
  func.func @step_c0(%a: tensor<4x3xf32>, %b: tensor<4x3xf32>, %v: tensor<3xf32>)
      -> (tensor<4x3xf32>, tensor<4x3xf32>)
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %pa = nn.reduce sum %a {axes = array<i64: 0>, scale = 0.125} : tensor<4x3xf32>
    %ma = spmd.all_reduce sum %pa over ["data"] : tensor<3xf32>
    %ya = nn.normalize %a, %ma, %v, %v, %v {axis = 1 : i64, eps = 0.1} : tensor<4x3xf32>, tensor<3xf32>
    %c = nn.relu %b : tensor<4x3xf32>
    %pc = nn.reduce sum %c {axes = array<i64: 0>, scale = 0.125} : tensor<4x3xf32>
    %mc = spmd.all_reduce sum %pc over ["data"] : tensor<3xf32>
    %yc = nn.normalize %c, %mc, %v, %v, %v {axis = 1 : i64, eps = 0.1} : tensor<4x3xf32>, tensor<3xf32>
    return %ya, %yc : tensor<4x3xf32>, tensor<4x3xf32>
  }
}

// -----

// The second layer needs the first.
// CHECK-LABEL: func.func @step_c0
// CHECK: spmd.all_reduce
// CHECK-NEXT: nn.normalize
// CHECK-NEXT: nn.relu
// CHECK-NEXT: nn.reduce
// CHECK-NEXT: spmd.all_reduce

module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0, 1]
  func.func @step_c0(%a: tensor<4x3xf32>, %b: tensor<4x3xf32>, %v: tensor<3xf32>)
      -> (tensor<4x3xf32>, tensor<4x3xf32>)
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %pa = nn.reduce sum %a {axes = array<i64: 0>, scale = 0.125} : tensor<4x3xf32>
    %ma = spmd.all_reduce sum %pa over ["data"] : tensor<3xf32>
    %ya = nn.normalize %a, %ma, %v, %v, %v {axis = 1 : i64, eps = 0.1} : tensor<4x3xf32>, tensor<3xf32>
    %c = nn.relu %ya : tensor<4x3xf32>
    %pc = nn.reduce sum %c {axes = array<i64: 0>, scale = 0.125} : tensor<4x3xf32>
    %mc = spmd.all_reduce sum %pc over ["data"] : tensor<3xf32>
    %yc = nn.normalize %c, %mc, %v, %v, %v {axis = 1 : i64, eps = 0.1} : tensor<4x3xf32>, tensor<3xf32>
    return %ya, %yc : tensor<4x3xf32>, tensor<4x3xf32>
  }
}

// -----

// Hoisting would keep what recomputation is to free.
// CHECK-LABEL: func.func @step_c0
// CHECK: spmd.all_reduce
// CHECK-NEXT: nn.normalize
// CHECK-NEXT: nn.relu
// CHECK-NEXT: nn.reduce
// CHECK-NEXT: spmd.all_reduce

module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0, 1]
  func.func @step_c0(%a: tensor<4x3xf32>, %b: tensor<4x3xf32>, %v: tensor<3xf32>)
      -> (tensor<4x3xf32>, tensor<4x3xf32>)
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %pa = nn.reduce sum %a {axes = array<i64: 0>, scale = 0.125} : tensor<4x3xf32>
    %ma = spmd.all_reduce sum %pa over ["data"] : tensor<3xf32>
    %ya = nn.normalize %a, %ma, %v, %v, %v {axis = 1 : i64, eps = 0.1} : tensor<4x3xf32>, tensor<3xf32>
    %c = nn.relu %b {nn.recomputed} : tensor<4x3xf32>
    %pc = nn.reduce sum %c {axes = array<i64: 0>, scale = 0.125} : tensor<4x3xf32>
    %mc = spmd.all_reduce sum %pc over ["data"] : tensor<3xf32>
    %yc = nn.normalize %c, %mc, %v, %v, %v {axis = 1 : i64, eps = 0.1} : tensor<4x3xf32>, tensor<3xf32>
    return %ya, %yc : tensor<4x3xf32>, tensor<4x3xf32>
  }
}
