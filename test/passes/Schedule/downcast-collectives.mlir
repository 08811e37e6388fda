// RUN: partita-opt %s -split-input-file -partita-downcast-collectives | FileCheck %s --implicit-check-not=dist.downcast

// CHECK: %[[X:.*]] = nn.cast %arg0 : tensor<4xf32> -> tensor<4xbf16>
// CHECK-NEXT: %[[Y:.*]] = spmd.all_reduce sum %[[X]] over ["model"] : tensor<4xbf16>
// CHECK-NEXT: nn.cast %[[Y]] {{.*}} -> tensor<4xf32>
func.func @step_c0(%x: tensor<4xf32>) -> tensor<4xf32> {
  %y = spmd.all_reduce sum %x over ["model"] {dist.downcast} : tensor<4xf32>
  return %y : tensor<4xf32>
}

// -----

// Casts that undo each other are left out, and a sum without the mark stays f32.
// CHECK-LABEL: @chain
// CHECK-NEXT: %[[X:.*]] = nn.cast %arg0
// CHECK-NEXT: %[[A:.*]] = spmd.all_reduce sum %[[X]] over ["a"] : tensor<4xbf16>
// CHECK-NEXT: %[[B:.*]] = spmd.all_reduce sum %[[A]] over ["b"] : tensor<4xbf16>
// CHECK-NEXT: %[[S:.*]] = spmd.all_reduce sum %arg0 over ["a"] : tensor<4xf32>
// CHECK-NEXT: return %[[B]], %[[S]]
func.func @chain(%x: tensor<4xf32>) -> (tensor<4xbf16>, tensor<4xf32>) {
  %a = spmd.all_reduce sum %x over ["a"] {dist.downcast} : tensor<4xf32>
  %b = spmd.all_reduce sum %a over ["b"] {dist.downcast} : tensor<4xf32>
  %h = nn.cast %b : tensor<4xf32> -> tensor<4xbf16>
  %s = spmd.all_reduce sum %x over ["a"] : tensor<4xf32>
  return %h, %s : tensor<4xbf16>, tensor<4xf32>
}
