// RUN: partita-opt %s --split-input-file --partita-standardize-layers | FileCheck %s

// CHECK: partita.rewrites = "partita-standardize-layers"
// CHECK: @forward
// CHECK-NEXT: nn.softmax %arg0 {axis = 1 : i64}
// CHECK-NEXT: return
func.func @forward(%x: tensor<4x3xf32>) -> tensor<4x3xf32> {
  %e = nn.exp %x : tensor<4x3xf32>
  %s = nn.reduce sum %e {axes = array<i64: 1>} : tensor<4x3xf32>
  %c = nn.reshape %s : tensor<4xf32> -> tensor<4x1xf32>
  %p = nn.div %e, %c : tensor<4x3xf32>, tensor<4x1xf32>
  return %p : tensor<4x3xf32>
}

// -----

// The variance is mean(x^2) - mean(x)^2.
// CHECK-LABEL: @moments
// CHECK: %[[CENTRED:.*]] = nn.sub %arg0
// CHECK: nn.mul %[[CENTRED]], %[[CENTRED]]
// CHECK: nn.div %[[CENTRED]]
func.func @moments(%x: tensor<4x4xf32>) -> tensor<4x4xf32> {
  %m = nn.reduce sum %x {axes = array<i64: 1>, scale = 0.25 : f64} : tensor<4x4xf32>
  %xx = nn.mul %x, %x : tensor<4x4xf32>, tensor<4x4xf32>
  %q = nn.reduce sum %xx {axes = array<i64: 1>, scale = 0.25 : f64} : tensor<4x4xf32>
  %mm = nn.mul %m, %m : tensor<4xf32>, tensor<4xf32>
  %v = nn.sub %q, %mm : tensor<4xf32>, tensor<4xf32>
  %r = nn.sqrt %v : tensor<4xf32>
  %mean = nn.reshape %m : tensor<4xf32> -> tensor<4x1xf32>
  %root = nn.reshape %r : tensor<4xf32> -> tensor<4x1xf32>
  %c = nn.sub %x, %mean : tensor<4x4xf32>, tensor<4x1xf32>
  %y = nn.div %c, %root : tensor<4x4xf32>, tensor<4x1xf32>
  return %y : tensor<4x4xf32>
}

// -----

// The statistics of the rows divide the columns, which is neither layer.
// CHECK-NOT: partita.rewrites
// CHECK: @crosswise
func.func @crosswise(%x: tensor<4x4xf32>) -> tensor<4x4xf32> {
  %xx = nn.mul %x, %x : tensor<4x4xf32>, tensor<4x4xf32>
  %q = nn.reduce sum %xx {axes = array<i64: 1>, scale = 0.25 : f64} : tensor<4x4xf32>
  %r = nn.sqrt %q : tensor<4xf32>
  %y = nn.div %x, %r : tensor<4x4xf32>, tensor<4xf32>
  %e = nn.exp %y : tensor<4x4xf32>
  %s = nn.reduce sum %e {axes = array<i64: 1>} : tensor<4x4xf32>
  %p = nn.div %e, %s : tensor<4x4xf32>, tensor<4xf32>
  return %p : tensor<4x4xf32>
}
