// RUN: partita-opt %s -split-input-file -partita-keep-expert-rows | FileCheck %s --implicit-check-not=own_rows

// CHECK-LABEL: @step
// CHECK-NEXT: nn.routed_matmul {{.*}} own_rows
module attributes {dist.grid = #dist.grid<data = 2>} {
  func.func @step(%x: tensor<8x16xf32>, %up: tensor<4x16x32xf32>, %down: tensor<4x32x16xf32>, %top: tensor<8x2xi64>) -> tensor<8x16xf32> {
    %0 = nn.routed_matmul %x, %up, %top {dist.split = #dist.split<expert = [data]>, limit = 4 : i64} : tensor<8x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x2x32xf32>
    %1 = nn.routed_matmul %0, %down, %top {dist.split = #dist.split<expert = [data]>, limit = 4 : i64} : tensor<8x2x32xf32>, tensor<4x32x16xf32>, tensor<8x2xi64> -> tensor<8x16xf32>
    return %1 : tensor<8x16xf32>
  }
}

// -----

module attributes {dist.grid = #dist.grid<data = 2>} {
  // CHECK-LABEL: @within_rows
  // CHECK-NEXT: nn.routed_matmul {{.*}} own_rows
  func.func @within_rows(%x: tensor<8x16xf32>, %up: tensor<4x16x32xf32>, %down: tensor<4x32x16xf32>, %top: tensor<8x2xi64>) -> tensor<8x16xf32> {
    %0 = nn.routed_matmul %x, %up, %top {dist.split = #dist.split<expert = [data]>, limit = 4 : i64}
        : tensor<8x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x2x32xf32>
    %1 = nn.softmax %0 {axis = 2 : i64} : tensor<8x2x32xf32>
    %2 = nn.routed_matmul %1, %down, %top {dist.split = #dist.split<expert = [data]>, limit = 4 : i64}
        : tensor<8x2x32xf32>, tensor<4x32x16xf32>, tensor<8x2xi64> -> tensor<8x16xf32>
    return %2 : tensor<8x16xf32>
  }

  // CHECK-LABEL: @across_choices
  func.func @across_choices(%x: tensor<8x16xf32>, %up: tensor<4x16x32xf32>, %down: tensor<4x32x16xf32>, %top: tensor<8x2xi64>) -> tensor<8x16xf32> {
    %0 = nn.routed_matmul %x, %up, %top {dist.split = #dist.split<expert = [data]>, limit = 4 : i64}
        : tensor<8x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x2x32xf32>
    %1 = nn.softmax %0 {axis = 1 : i64} : tensor<8x2x32xf32>
    %2 = nn.routed_matmul %1, %down, %top {dist.split = #dist.split<expert = [data]>, limit = 4 : i64}
        : tensor<8x2x32xf32>, tensor<4x32x16xf32>, tensor<8x2xi64> -> tensor<8x16xf32>
    return %2 : tensor<8x16xf32>
  }

  // CHECK-LABEL: @rows_sharded_between
  func.func @rows_sharded_between(%x: tensor<8x16xf32>, %up: tensor<4x16x32xf32>, %down: tensor<4x32x16xf32>, %top: tensor<8x2xi64>) -> tensor<8x16xf32> {
    %0 = nn.routed_matmul %x, %up, %top {dist.split = #dist.split<expert = [data]>, limit = 4 : i64}
        : tensor<8x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x2x32xf32>
    %1 = nn.relu %0 {dist.split = #dist.split<d0 = [data]>} : tensor<8x2x32xf32>
    %2 = nn.routed_matmul %1, %down, %top {dist.split = #dist.split<expert = [data]>, limit = 4 : i64}
        : tensor<8x2x32xf32>, tensor<4x32x16xf32>, tensor<8x2xi64> -> tensor<8x16xf32>
    return %2 : tensor<8x16xf32>
  }

  // CHECK-LABEL: @other_shards
  func.func @other_shards(%x: tensor<8x16xf32>, %up: tensor<4x16x32xf32>, %down: tensor<4x32x16xf32>, %top: tensor<8x2xi64>) -> tensor<8x16xf32> {
    %0 = nn.routed_matmul %x, %up, %top {dist.split = #dist.split<expert = [data]>, limit = 4 : i64}
        : tensor<8x16xf32>, tensor<4x16x32xf32>, tensor<8x2xi64> -> tensor<8x2x32xf32>
    %1 = nn.relu %0 : tensor<8x2x32xf32>
    %2 = nn.routed_matmul %1, %down, %top {dist.split = #dist.split<expert = [data] by 2>, limit = 4 : i64}
        : tensor<8x2x32xf32>, tensor<4x32x16xf32>, tensor<8x2xi64> -> tensor<8x16xf32>
    return %2 : tensor<8x16xf32>
  }
}
