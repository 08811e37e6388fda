// Batched look-ups, scatters, prefix sums and top-k: read back, and one refused
// module per constraint.
// RUN: partita-opt %s -split-input-file -verify-diagnostics | partita-opt -split-input-file | FileCheck %s

// CHECK-LABEL: @round_trip
func.func @round_trip(%x: tensor<4x6xf32>) -> tensor<4x6xf32> {
  // CHECK: nn.top_k %{{.*}} {axis = 1 : i64, smallest} : tensor<4x6xf32> -> tensor<4x2xi64>
  %i = nn.top_k %x {axis = 1, smallest} : tensor<4x6xf32> -> tensor<4x2xi64>
  // CHECK: nn.gather {{.*}} batch_dims = 1
  %v = nn.gather %x, %i {axis = 1, batch_dims = 1, limit = 6} : tensor<4x6xf32>, tensor<4x2xi64>
  // CHECK: nn.cumsum %{{.*}} {axis = 0 : i64, reverse} : tensor<4x2xf32>
  %s = nn.cumsum %v {axis = 0, reverse} : tensor<4x2xf32>
  // CHECK: nn.scatter_reduce max {{.*}} -> tensor<4x6xf32>
  %y = nn.scatter_reduce max %s, %i {axis = 1, batch_dims = 1, limit = 6} : tensor<4x2xf32>, tensor<4x2xi64> -> tensor<4x6xf32>
  return %y : tensor<4x6xf32>
}

// -----

func.func @gather_c1_batch(%x: tensor<4x6xf32>, %i: tensor<3xi64>) {
  // expected-error @+1 {{batch_dims must count}}
  %y = nn.gather %x, %i {axis = 1, batch_dims = 1, limit = 6} : tensor<4x6xf32>, tensor<3xi64>
  return
}

// -----

func.func @scatter_reduce_c1_batch(%x: tensor<4x6xf32>, %i: tensor<3xi64>) {
  // expected-error @+1 {{batch_dims must count}}
  %y = nn.scatter_reduce sum %x, %i {axis = 0, batch_dims = 1, limit = 4} : tensor<4x6xf32>, tensor<3xi64> -> tensor<4x6xf32>
  return
}

// -----

func.func @scatter_reduce_c2_rows(%x: tensor<4x6xf32>, %i: tensor<3xi64>) {
  // expected-error @+1 {{inside the limit of 2}}
  %y = nn.scatter_reduce sum %x, %i {axis = 0, limit = 2} : tensor<4x6xf32>, tensor<3xi64> -> tensor<4x6xf32>
  return
}

// -----

func.func @scatter_reduce_c3_updates(%x: tensor<4x6xf32>, %i: tensor<3xi64>) {
  // expected-error @+1 {{expected 'tensor<3x6xf32>'}}
  %y = nn.scatter_reduce sum %x, %i {axis = 0, limit = 4} : tensor<4x6xf32>, tensor<3xi64> -> tensor<4x6xf32>
  return
}

// -----

func.func @cumsum_c1_axis(%x: tensor<4x6xf32>, %i: tensor<3xi64>) {
  // expected-error @+1 {{axis -1 is no dimension}}
  %y = nn.cumsum %x {axis = -1} : tensor<4x6xf32>
  return
}

// -----

func.func @top_k_c1_axis(%x: tensor<4x6xf32>, %i: tensor<3xi64>) {
  // expected-error @+1 {{axis 2 is no dimension}}
  %y = nn.top_k %x {axis = 2} : tensor<4x6xf32> -> tensor<4x2xi64>
  return
}

// -----

func.func @top_k_c2_size(%x: tensor<4x6xf32>, %i: tensor<3xi64>) {
  // expected-error @+1 {{at most 6 elements}}
  %y = nn.top_k %x {axis = 1} : tensor<4x6xf32> -> tensor<4x7xi64>
  return
}
