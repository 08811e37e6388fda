// RUN: partita-opt %s -partita-expand-group-norms | FileCheck %s

// CHECK-LABEL: func.func @step
// CHECK: %[[MEAN:.*]] = nn.group_mean %arg0 {group_size = 4 : i64, scale = 5.000000e-02 : f64} : (tensor<2x8x5xf32>) -> tensor<2x8xf32>
// CHECK: %[[VARIANCE:.*]] = nn.group_mean %arg0 around %[[MEAN]] {group_size = 4 : i64, scale = 5.000000e-02 : f64}
// CHECK: %[[SHIFTED:.*]] = nn.add %[[VARIANCE]]
// CHECK: %[[DEVIATION:.*]] = nn.sqrt %[[SHIFTED]]
// CHECK: nn.div %arg1, %[[DEVIATION]]
// CHECK: nn.sub %arg0, %{{.*}} : tensor<2x8x5xf32>, tensor<2x8x1xf32>
// CHECK: nn.mul {{.*}} : tensor<2x8x5xf32>, tensor<2x8x1xf32>
// CHECK: %[[Y:.*]] = nn.add {{.*}} : tensor<2x8x5xf32>, tensor<8x1xf32>
// CHECK: return %[[Y]]
func.func @step(%x: tensor<2x8x5xf32>, %g: tensor<8xf32>, %b: tensor<8xf32>) -> tensor<2x8x5xf32> {
  %y = nn.group_norm %x, %g, %b {eps = 1.000000e-05 : f64, group_size = 4 : i64} : tensor<2x8x5xf32>, tensor<8xf32>
  return %y : tensor<2x8x5xf32>
}
