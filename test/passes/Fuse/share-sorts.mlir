// RUN: partita-opt %s --split-input-file --partita-share-sorts --partita-share-sorts | FileCheck %s --implicit-check-not=sort_choices

// CHECK-LABEL: func @layer
// CHECK: %[[ORDER:.*]] = nn.sort_choices %arg2 {limit = 4 : i64} : tensor<8x2xi64> -> tensor<2x8x2xi64>
// CHECK-COUNT-2: nn.routed_matmul {{.*}} order(%[[ORDER]] :
func.func @layer(%x: tensor<8x16xf32>, %w: tensor<4x16x16xf32>, %top: tensor<8x2xi64>) -> tensor<8x16xf32> {
  %0 = nn.routed_matmul %x, %w, %top {limit = 4 : i64} : tensor<8x16xf32>, tensor<4x16x16xf32>, tensor<8x2xi64> -> tensor<8x2x16xf32>
  %1 = nn.routed_matmul %0, %w, %top {limit = 4 : i64} : tensor<8x2x16xf32>, tensor<4x16x16xf32>, tensor<8x2xi64> -> tensor<8x16xf32>
  return %1 : tensor<8x16xf32>
}

// -----

// The backward pass keeps the order, and other choices have their own.
// CHECK-LABEL: func @two_layers
// CHECK: %[[A:.*]] = nn.sort_choices %arg2
// CHECK: %[[B:.*]] = nn.sort_choices %arg3
// CHECK: nn.routed_matmul {{.*}} order(%[[B]] :
// CHECK: nn.routed_matmul_grad {{.*}} order(%[[A]] :
func.func @two_layers(%x: tensor<8x16xf32>, %w: tensor<4x16x16xf32>, %a: tensor<8x2xi64>, %b: tensor<8x2xi64>) {
  %0 = nn.routed_matmul %x, %w, %a {limit = 4 : i64} : tensor<8x16xf32>, tensor<4x16x16xf32>, tensor<8x2xi64> -> tensor<8x16xf32>
  %1 = nn.routed_matmul %0, %w, %b {limit = 4 : i64} : tensor<8x16xf32>, tensor<4x16x16xf32>, tensor<8x2xi64> -> tensor<8x16xf32>
  %2 = nn.routed_matmul_grad %x, %1, %a {limit = 4 : i64, nn.pass = #nn.pass<backward>} : tensor<8x16xf32>, tensor<8x16xf32>, tensor<8x2xi64> -> tensor<4x16x16xf32>
  return
}
