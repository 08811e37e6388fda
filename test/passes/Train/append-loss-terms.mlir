// RUN: partita-opt %s -partita-append-loss='terms=y=cross_entropy,z=mse:0.5' | FileCheck %s

// Each term has labels of its own name, and a variable for the log.
// CHECK: partita.loss = "terms"
// CHECK: nn.variable {{.*}}"loss term y"
// CHECK: nn.variable {{.*}}"loss term z"
// CHECK-LABEL: func.func @step(
// CHECK-SAME: tensor<4xi64> {{.*}}nn.label, nn.limit = 3 : i64, nn.name = "y"}
// CHECK-SAME: tensor<4x3xf32> {{.*}}nn.label, nn.name = "z"}
// CHECK-NOT: reweighted
// CHECK-LABEL: func.func @eval(
// CHECK-SAME: "metric:loss_y"{{.*}}"divisor:loss_y"{{.*}}"metric:loss_z"{{.*}}"metric:accuracy"
// CHECK-LABEL: func.func @predict(
// CHECK-NOT: nn.label
nn.variable @w parameter : tensor<3xf32> = dense<1.0> : tensor<3xf32>
func.func @forward(%x: tensor<4x3xf32> {nn.name = "x", nn.batch_dim = 0 : i64}) -> (tensor<4x3xf32> {nn.name = "y"}, tensor<4x3xf32> {nn.name = "z"}) {
  %w = nn.read @w : tensor<3xf32>
  %y = nn.mul %x, %w : tensor<4x3xf32>, tensor<3xf32>
  %z = nn.relu %y : tensor<4x3xf32>
  return %y, %z : tensor<4x3xf32>, tensor<4x3xf32>
}
