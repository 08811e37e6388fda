// RUN: partita-opt %s -partita-build-gradients="loss-scale=1024" | FileCheck %s

// The gradient of the loss is the scale, which is known when the program runs.
// The mean's constant stays in the kernel.
// CHECK: partita.good_steps = @loss_scale.good_steps
// CHECK-SAME: partita.loss_scale = @loss_scale
// CHECK: nn.variable @loss_scale optimizer : tensor<f32> = dense<1.024000e+03>
// CHECK: nn.variable @loss_scale.unscale optimizer : tensor<f32> = dense<0.000000e+00>
// CHECK: %[[SCALE:.*]] = nn.read @loss_scale
// CHECK: nn.cross_entropy_grad {{.*}}scale = 2.500000e-01
// CHECK: nn.mul
// CHECK: nn.sgd @w, %{{.*}} {nn.pass = #nn.pass<update>, unscale = @loss_scale.unscale}
nn.variable @w parameter : tensor<4x3xf32> = dense<1.0> : tensor<4x3xf32>
func.func @step(%labels: tensor<4xi64>) -> tensor<f32> {
  %w = nn.read @w : tensor<4x3xf32>
  %l = nn.cross_entropy %w, %labels {axis = 1 : i64} : tensor<4x3xf32>, tensor<4xi64>
  %m = nn.reduce sum %l {axes = array<i64: 0>, scale = 2.500000e-01 : f64} : tensor<4xf32>
  return %m : tensor<f32>
}
