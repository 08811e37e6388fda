// RUN: partita-opt %s -split-input-file -partita-narrow-products=type=bf16 | FileCheck %s
// RUN: partita-opt %s -split-input-file -partita-narrow-products=type=fp16 | FileCheck %s --check-prefix=FP16

// CHECK: partita.precision = "bf16"
// CHECK-LABEL: func.func @step
// CHECK-DAG: %[[A:.*]] = nn.cast %arg0 : tensor<4x3xf32> -> tensor<4x3xbf16>
// CHECK-DAG: %[[B:.*]] = nn.cast %arg1 : tensor<3x2xf32> -> tensor<3x2xbf16>
// CHECK: %[[Y:.*]] = nn.matmul %[[A]], %[[B]] {wide} : tensor<4x3xbf16>, tensor<3x2xbf16>
// CHECK: nn.reduce sum %[[Y]] {{.*}} : tensor<4x2xf32>
// FP16: nn.matmul {{.*}} {wide} : tensor<4x3xf16>, tensor<3x2xf16>
func.func @step(%x: tensor<4x3xf32>, %w: tensor<3x2xf32>) -> tensor<f32> {
  %y = nn.matmul %x, %w : tensor<4x3xf32>, tensor<3x2xf32>
  %l = nn.reduce sum %y {axes = array<i64: 0, 1>} : tensor<4x2xf32>
  return %l : tensor<f32>
}

// -----

// One copy of the activation, behind what makes it. The gradient of the ReLU
// reads the copy, so that the activation ends with the forward pass.
// CHECK-LABEL: func.func @step
// CHECK: %[[W:.*]] = nn.read @w
// CHECK: %[[Y:.*]] = nn.relu
// CHECK-NEXT: %[[H:.*]] = nn.cast %[[Y]] : tensor<4x3xf32> -> tensor<4x3xbf16>
// CHECK-NEXT: %[[V:.*]] = nn.cast %[[W]] : tensor<3x2xf32> -> tensor<3x2xbf16>
// CHECK-NEXT: nn.matmul %[[H]], %[[V]] {wide}
// CHECK: %[[G:.*]] = nn.cast %{{.*}} {nn.pass = #nn.pass<backward>} : tensor<4x2xf32> -> tensor<4x2xbf16>
// CHECK: nn.matmul %[[H]], %[[G]] {nn.pass = #nn.pass<backward>, transpose_a, wide}
// CHECK: nn.matmul %[[G]], %[[V]] {nn.pass = #nn.pass<backward>, transpose_b, wide}
// CHECK: %[[BACK:.*]] = nn.cast %[[H]] {nn.pass = #nn.pass<backward>} : tensor<4x3xbf16> -> tensor<4x3xf32>
// CHECK: nn.compare gt, %[[BACK]]
// CHECK-NOT: %[[Y]]{{[^0-9]}}
// CHECK: return
nn.variable @w parameter : tensor<3x2xf32> = dense<1.0> : tensor<3x2xf32>
func.func @step(%x: tensor<4x3xf32>, %dy: tensor<4x2xf32>) -> tensor<f32> {
  %w = nn.read @w : tensor<3x2xf32>
  %y = nn.relu %x : tensor<4x3xf32>
  %z = nn.matmul %y, %w : tensor<4x3xf32>, tensor<3x2xf32>
  %l = nn.reduce sum %z {axes = array<i64: 0, 1>} : tensor<4x2xf32>
  %g = nn.neg %dy {nn.pass = #nn.pass<backward>} : tensor<4x2xf32>
  %dw = nn.matmul %y, %g {transpose_a, nn.pass = #nn.pass<backward>} : tensor<4x3xf32>, tensor<4x2xf32>
  %da = nn.matmul %g, %w {transpose_b, nn.pass = #nn.pass<backward>} : tensor<4x2xf32>, tensor<3x2xf32>
  %zero = nn.constant dense<0.0> : tensor<f32> {nn.pass = #nn.pass<backward>}
  %on = nn.compare gt, %y, %zero {nn.pass = #nn.pass<backward>} : tensor<4x3xf32>, tensor<f32>
  %dx = nn.select %on, %da, %zero {nn.pass = #nn.pass<backward>} : tensor<4x3xi1>, tensor<4x3xf32>, tensor<f32>
  nn.sgd @w, %dw {nn.pass = #nn.pass<update>} : tensor<3x2xf32>
  return %l : tensor<f32>
}

// -----

// A convolution adds its bias to the sum; the gradients state their result.
// CHECK-LABEL: func.func @step
// CHECK: nn.conv %{{.*}}, %{{.*}} bias %arg2 {{.*}}wide} : tensor<1x8x4xbf16>, tensor<8x8x3xbf16>, tensor<8xf32>
// CHECK: nn.conv_filter_grad {{.*}} : tensor<1x8x4xbf16>, tensor<1x8x2xbf16> -> tensor<8x8x3xf32>
func.func @step(%x: tensor<1x8x4xf32>, %w: tensor<8x8x3xf32>, %b: tensor<8xf32>) -> tensor<f32> {
  %y = nn.conv %x, %w bias %b {strides = array<i64: 1>, dilations = array<i64: 1>, pads = array<i64: 0, 0>} : tensor<1x8x4xf32>, tensor<8x8x3xf32>, tensor<8xf32>
  %l = nn.reduce sum %y {axes = array<i64: 0, 1, 2>} : tensor<1x8x2xf32>
  %dw = nn.conv_filter_grad %x, %y {strides = array<i64: 1>, dilations = array<i64: 1>, pads = array<i64: 0, 0>} : tensor<1x8x4xf32>, tensor<1x8x2xf32> -> tensor<8x8x3xf32>
  return %l : tensor<f32>
}

// -----

// What interpolates stays exact, and so does what is not trained.
// CHECK-LABEL: func.func @step
// CHECK: nn.matmul %{{.*}}, %{{.*}} : tensor<4x3xf32>, tensor<3x2xf32>
// CHECK-LABEL: func.func @predict
// CHECK: nn.matmul %{{.*}}, %{{.*}} : tensor<4x3xf32>, tensor<3x2xf32>
func.func @step(%x: tensor<4x3xf32>) -> tensor<f32> {
  %m = nn.constant dense<0.3> : tensor<3x2xf32>
  %y = nn.matmul %x, %m : tensor<4x3xf32>, tensor<3x2xf32>
  %l = nn.reduce sum %y {axes = array<i64: 0, 1>} : tensor<4x2xf32>
  return %l : tensor<f32>
}
func.func @predict(%x: tensor<4x3xf32>, %w: tensor<3x2xf32>) -> tensor<4x2xf32> {
  %y = nn.matmul %x, %w : tensor<4x3xf32>, tensor<3x2xf32>
  return %y : tensor<4x2xf32>
}

// -----

// A listed node stays in f32, with its adapter and its gradient.
// CHECK-LABEL: func.func @step
// CHECK-NEXT: nn.matmul %arg0, %arg1 : tensor<4x3xf32>, tensor<3x3xf32>
// CHECK-NEXT: %[[Y:.*]] = nn.matmul %{{.*}}, %arg1 : tensor<4x3xf32>, tensor<3x3xf32>
// CHECK: nn.matmul {{.*}} {wide} : tensor<4x3xbf16>, tensor<3x3xbf16>
// CHECK: nn.matmul %[[Y]], %arg0 {transpose_a} : tensor<4x3xf32>, tensor<4x3xf32>
module attributes {nn.float32_nodes = ["kept"]} {
  func.func @step(%x: tensor<4x3xf32>, %w: tensor<3x3xf32>) -> tensor<f32> {
    %h = nn.matmul %x, %w : tensor<4x3xf32>, tensor<3x3xf32> loc("kept")
    %y = nn.matmul %h, %w : tensor<4x3xf32>, tensor<3x3xf32> loc("kept/lora_up")
    %z = nn.matmul %y, %w : tensor<4x3xf32>, tensor<3x3xf32> loc("kept_1")
    %l = nn.reduce sum %z {axes = array<i64: 0, 1>} : tensor<4x3xf32>
    %g = nn.matmul %y, %x {transpose_a} : tensor<4x3xf32>, tensor<4x3xf32> loc("kept")
    return %l : tensor<f32>
  }
}

// -----

// Positions are not rounded, even where the file has no marks.
// CHECK-LABEL: func.func @step
// CHECK: nn.matmul {{[^{]*}} : tensor<4x1xf32>, tensor<1x3xf32>
func.func @step(%positions: tensor<4xi64>, %frequencies: tensor<1x3xf32>) -> tensor<f32> {
  %p = nn.cast %positions : tensor<4xi64> -> tensor<4xf32>
  %column = nn.reshape %p : tensor<4xf32> -> tensor<4x1xf32>
  %y = nn.matmul %column, %frequencies : tensor<4x1xf32>, tensor<1x3xf32> loc("angles")
  %l = nn.reduce sum %y {axes = array<i64: 0, 1>} : tensor<4x3xf32>
  return %l : tensor<f32>
}
