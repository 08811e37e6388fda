// RUN: partita-opt %s -split-input-file -partita-fuse-layers | FileCheck %s
// RUN: partita-opt %s -split-input-file -partita-fuse-layers=group-norms=false | FileCheck %s --check-prefix=OFF

// OFF-NOT: group_norm
// OFF-NOT: group-norms

// As PyTorch exports it.
// CHECK: partita.rewrites = "partita-fuse-layers,group-norms"
// CHECK-LABEL: func.func @forward
// CHECK-NEXT: %[[G:.*]] = nn.reshape %arg1
// CHECK-NEXT: %[[B:.*]] = nn.reshape %arg2
// CHECK-NEXT: %[[Y:.*]] = nn.group_norm %arg0, %[[G]], %[[B]] {eps = 2.500000e-01 : f64, group_size = 2 : i64}
// CHECK-NEXT: return %[[Y]]
func.func @forward(%x: tensor<2x6x4xf32>, %g: tensor<6x1xf32>, %b: tensor<6x1xf32>) -> tensor<2x6x4xf32> {
  %groups = nn.reshape %x : tensor<2x6x4xf32> -> tensor<2x3x8xf32>
  %sum = nn.reduce sum %groups {axes = array<i64: 2>, scale = 0.125 : f64} : tensor<2x3x8xf32>
  %mean = nn.reshape %sum : tensor<2x3xf32> -> tensor<2x3x1xf32>
  %centred = nn.sub %groups, %mean : tensor<2x3x8xf32>, tensor<2x3x1xf32>
  %square = nn.mul %centred, %centred : tensor<2x3x8xf32>, tensor<2x3x8xf32>
  %squares = nn.reduce sum %square {axes = array<i64: 2>, scale = 0.125 : f64} : tensor<2x3x8xf32>
  %variance = nn.reshape %squares : tensor<2x3xf32> -> tensor<2x3x1xf32>
  %eps = nn.constant dense<0.25> : tensor<f32>
  %shifted = nn.add %variance, %eps : tensor<2x3x1xf32>, tensor<f32>
  %deviation = nn.sqrt %shifted : tensor<2x3x1xf32>
  %unit = nn.div %centred, %deviation : tensor<2x3x8xf32>, tensor<2x3x1xf32>
  %ones = nn.constant dense<1.0> : tensor<3x1xf32>
  %same = nn.mul %unit, %ones : tensor<2x3x8xf32>, tensor<3x1xf32>
  %image = nn.reshape %same : tensor<2x3x8xf32> -> tensor<2x6x4xf32>
  %scaled = nn.mul %image, %g : tensor<2x6x4xf32>, tensor<6x1xf32>
  %y = nn.add %scaled, %b : tensor<2x6x4xf32>, tensor<6x1xf32>
  return %y : tensor<2x6x4xf32>
}

// -----

// Before opset 21 a group has one scale.
// CHECK-LABEL: func.func @forward
// CHECK: %[[WIDE:.*]] = nn.broadcast %{{.*}} : tensor<3x1xf32> -> tensor<3x2xf32>
// CHECK: %[[G:.*]] = nn.reshape %[[WIDE]]
// CHECK: %[[B:.*]] = nn.constant dense<0.000000e+00> : tensor<6xf32>
// CHECK: %[[Y:.*]] = nn.group_norm %arg0, %[[G]], %[[B]]
// CHECK-NEXT: return %[[Y]]
func.func @forward(%x: tensor<2x6x4xf32>, %g: tensor<3x1x1xf32>) -> tensor<2x6x4xf32> {
  %groups = nn.reshape %x : tensor<2x6x4xf32> -> tensor<2x3x2x4xf32>
  %sum = nn.reduce sum %groups {axes = array<i64: 2, 3>, scale = 0.125 : f64} : tensor<2x3x2x4xf32>
  %mean = nn.reshape %sum : tensor<2x3xf32> -> tensor<2x3x1x1xf32>
  %centred = nn.sub %groups, %mean : tensor<2x3x2x4xf32>, tensor<2x3x1x1xf32>
  %square = nn.mul %centred, %centred : tensor<2x3x2x4xf32>, tensor<2x3x2x4xf32>
  %squares = nn.reduce sum %square {axes = array<i64: 2, 3>, scale = 0.125 : f64} : tensor<2x3x2x4xf32>
  %variance = nn.reshape %squares : tensor<2x3xf32> -> tensor<2x3x1x1xf32>
  %eps = nn.constant dense<0.25> : tensor<f32>
  %shifted = nn.add %variance, %eps : tensor<2x3x1x1xf32>, tensor<f32>
  %deviation = nn.sqrt %shifted : tensor<2x3x1x1xf32>
  %unit = nn.div %centred, %deviation : tensor<2x3x2x4xf32>, tensor<2x3x1x1xf32>
  %scaled = nn.mul %unit, %g : tensor<2x3x2x4xf32>, tensor<3x1x1xf32>
  %y = nn.reshape %scaled : tensor<2x3x2x4xf32> -> tensor<2x6x4xf32>
  return %y : tensor<2x6x4xf32>
}

// -----

// A layer norm stays one, whatever shape its result is given.
// CHECK-LABEL: func.func @forward
// CHECK-NEXT: nn.layer_norm %arg0
func.func @forward(%x: tensor<2x3x8xf32>) -> tensor<2x6x4xf32> {
  %sum = nn.reduce sum %x {axes = array<i64: 2>, scale = 0.125 : f64} : tensor<2x3x8xf32>
  %mean = nn.reshape %sum : tensor<2x3xf32> -> tensor<2x3x1xf32>
  %centred = nn.sub %x, %mean : tensor<2x3x8xf32>, tensor<2x3x1xf32>
  %square = nn.mul %centred, %centred : tensor<2x3x8xf32>, tensor<2x3x8xf32>
  %squares = nn.reduce sum %square {axes = array<i64: 2>, scale = 0.125 : f64} : tensor<2x3x8xf32>
  %variance = nn.reshape %squares : tensor<2x3xf32> -> tensor<2x3x1xf32>
  %eps = nn.constant dense<0.25> : tensor<f32>
  %shifted = nn.add %variance, %eps : tensor<2x3x1xf32>, tensor<f32>
  %deviation = nn.sqrt %shifted : tensor<2x3x1xf32>
  %unit = nn.div %centred, %deviation : tensor<2x3x8xf32>, tensor<2x3x1xf32>
  %y = nn.reshape %unit : tensor<2x3x8xf32> -> tensor<2x6x4xf32>
  return %y : tensor<2x6x4xf32>
}
