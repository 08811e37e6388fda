// RUN: partita-opt %s -split-input-file --partita-windows-as-heads | FileCheck %s
// RUN: partita-opt %s -split-input-file --partita-windows-as-heads=ranks=2 | FileCheck %s --check-prefix=KEPT

// CHECK: global_shape = array<i64: 2, 12, 9, 9>
func.func @forward(%x: tensor<2x3x4x9x8xf32> {nn.batch_dim = 0 : i64})
    -> tensor<6x4x9x8xf32> {
  %q = nn.reshape %x : tensor<2x3x4x9x8xf32> -> tensor<6x4x9x8xf32>
  %y, %s = nn.attention %q, %q, %q {scale = 1.0,
      global_shape = array<i64: 6, 4, 9, 9>}
      : (tensor<6x4x9x8xf32>, tensor<6x4x9x8xf32>, tensor<6x4x9x8xf32>)
      -> (tensor<6x4x9x8xf32>, tensor<6x4x9x2xf32>)
  return %y : tensor<6x4x9x8xf32>
}

// -----

// The mask of each window and the bias of each head are repeated.
// CHECK: nn.attention {{.*}} {biased, global_shape = array<i64: 2, 12, 9, 9>, scale
// CHECK-SAME: tensor<2x12x9x8xf32>, tensor<1x12x9x9xf32>, tensor<1x12x9x9xf32>) -> (tensor<2x12x9x8xf32>
// KEPT: global_shape = array<i64: 6, 4, 9, 9>, mask_repeats
func.func @forward(%x: tensor<2x3x4x9x8xf32> {nn.batch_dim = 0 : i64}, %mask: tensor<3x1x9x9xf32>,
                   %bias: tensor<1x4x9x9xf32>) -> tensor<6x4x9x8xf32> {
  %q = nn.reshape %x : tensor<2x3x4x9x8xf32> -> tensor<6x4x9x8xf32>
  %y, %s = nn.attention %q, %q, %q mask %mask, %bias {biased, mask_repeats, scale = 1.0, global_shape = array<i64: 6, 4, 9, 9>}
      : (tensor<6x4x9x8xf32>, tensor<6x4x9x8xf32>, tensor<6x4x9x8xf32>, tensor<3x1x9x9xf32>, tensor<1x4x9x9xf32>)
      -> (tensor<6x4x9x8xf32>, tensor<6x4x9x2xf32>)
  return %y : tensor<6x4x9x8xf32>
}
