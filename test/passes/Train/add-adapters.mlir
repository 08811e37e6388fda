// RUN: partita-opt %s '-partita-add-adapters=rules=w=2' | FileCheck %s
// RUN: not partita-opt %s -partita-add-adapters=rules=w=0 2>&1 | FileCheck %s --check-prefix=RANK
// RUN: not partita-opt %s -partita-add-adapters=rules=w=2 -partita-add-adapters=rules=w=2 2>&1 | FileCheck %s --check-prefix=TWICE

// RANK: --lora 'w=0': expected PATTERN=RANK
// TWICE: 'w' has an adapter already
// CHECK: @w.lora_A parameter : tensor<2x3xf32> = #nn.random<"uniform", 0.577
// CHECK: @w.lora_B parameter : tensor<5x2xf32> = dense<0.0
// CHECK: @w.lora_scale frozen : tensor<f32> = dense<4.0
// CHECK: %[[A:.*]] = nn.read @w.lora_A
// CHECK-NEXT: %[[H:.*]] = nn.matmul %arg0, %[[A]] {transpose_b}
// CHECK-NEXT: %[[B:.*]] = nn.read @w.lora_B
// CHECK-NEXT: %[[SCALE:.*]] = nn.read @w.lora_scale
// CHECK-NEXT: %[[Y:.*]] = nn.matmul %arg0,
// CHECK-NEXT: %[[S:.*]] = nn.mul %[[H]], %[[SCALE]]
// CHECK-NEXT: %[[U:.*]] = nn.matmul %[[S]], %[[B]] {transpose_b}
// CHECK-NEXT: %[[Z:.*]] = nn.add %[[Y]], %[[U]]
// CHECK-NEXT: return %[[Z]]
nn.variable @w frozen : tensor<5x3xf32> = dense<1.0> : tensor<5x3xf32>
func.func @forward(%x: tensor<4x3xf32>) -> tensor<4x5xf32> {
  %w = nn.read @w : tensor<5x3xf32>
  %y = nn.matmul %x, %w {transpose_b} : tensor<4x3xf32>, tensor<5x3xf32>
  return %y : tensor<4x5xf32>
}
