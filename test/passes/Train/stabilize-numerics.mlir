// RUN: partita-opt %s -split-input-file -partita-stabilize-numerics | FileCheck %s

// CHECK-LABEL: func.func @forward
// CHECK: %[[N:.*]] = nn.neg %arg0
// CHECK-NEXT: %[[S:.*]] = nn.softplus %[[N]]
// CHECK-NEXT: %[[Y:.*]] = nn.neg %[[S]]
// CHECK-NEXT: return %[[Y]]
func.func @forward(%x: tensor<4x3xf32>) -> tensor<4x3xf32> {
  %p = nn.sigmoid %x : tensor<4x3xf32>
  %y = nn.log %p : tensor<4x3xf32>
  return %y : tensor<4x3xf32>
}

// -----

// Only a guard that gives 0 is a safe softmax.
// CHECK-LABEL: func.func @guards
// CHECK: %[[SAFE:.*]] = nn.softmax %arg0 {axis = 1 : i64, safe}
// CHECK: %[[P:.*]] = nn.softmax %arg0 {axis = 1 : i64}
// CHECK: %[[KEPT:.*]] = nn.select %{{.*}}, %arg0, %[[P]]
// CHECK: return %[[SAFE]], %[[KEPT]]
func.func @guards(%x: tensor<4x3xf32>) -> (tensor<4x3xf32>, tensor<4x3xf32>) {
  %zero = nn.constant dense<0.0> : tensor<f32>
  %p = nn.softmax %x {axis = 1 : i64} : tensor<4x3xf32>
  %nan = nn.compare ne, %p, %p : tensor<4x3xf32>, tensor<4x3xf32>
  %y = nn.select %nan, %zero, %p : tensor<4x3xi1>, tensor<f32>, tensor<4x3xf32>
  %z = nn.select %nan, %x, %p : tensor<4x3xi1>, tensor<4x3xf32>, tensor<4x3xf32>
  return %y, %z : tensor<4x3xf32>, tensor<4x3xf32>
}
