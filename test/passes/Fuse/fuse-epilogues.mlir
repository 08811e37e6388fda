// RUN: partita-opt %s -split-input-file -partita-fuse-epilogues | FileCheck %s

// CHECK-LABEL: func.func @predict(
// CHECK-SAME: %[[X:[a-z0-9]+]]: tensor<4x6xf32>, %[[W:[a-z0-9]+]]: tensor<8x6xf32>, %[[B:[a-z0-9]+]]: tensor<8xf32>
// CHECK-NEXT: %[[Y:.*]] = nn.matmul %[[X]], %[[W]] bias %[[B]] {relu, transpose_b} : tensor<4x6xf32>, tensor<8x6xf32>, tensor<8xf32>
// CHECK-NEXT: return %[[Y]]
func.func @predict(%x: tensor<4x6xf32>, %w: tensor<8x6xf32>, %b: tensor<8xf32>) -> tensor<4x8xf32> {
  %p = nn.matmul %x, %w {transpose_b} : tensor<4x6xf32>, tensor<8x6xf32>
  %s = nn.add %p, %b : tensor<4x8xf32>, tensor<8xf32>
  %y = nn.relu %s : tensor<4x8xf32>
  return %y : tensor<4x8xf32>
}

// -----

// Other functions follow the bias; it may stand on the left, and each batch
// gets it.
// CHECK-LABEL: func.func @predict
// CHECK-NEXT: %[[S:.*]] = nn.matmul %arg0, %arg1 bias %arg2 : tensor<2x4x6xf32>
// CHECK-NEXT: nn.tanh %[[S]]
func.func @predict(%x: tensor<2x4x6xf32>, %w: tensor<6x8xf32>, %b: tensor<8xf32>) -> tensor<2x4x8xf32> {
  %p = nn.matmul %x, %w : tensor<2x4x6xf32>, tensor<6x8xf32>
  %s = nn.add %b, %p : tensor<8xf32>, tensor<2x4x8xf32>
  %y = nn.tanh %s : tensor<2x4x8xf32>
  return %y : tensor<2x4x8xf32>
}

// -----

// A gradient reads the relu's result: the sum before it is not needed.
// CHECK-LABEL: func.func @step
// CHECK-NEXT: %[[Y:.*]] = nn.matmul %arg0, %arg1 bias %arg2 {relu}
// CHECK: nn.compare gt, %[[Y]]
func.func @step(%x: tensor<4x6xf32>, %w: tensor<6x8xf32>, %b: tensor<8xf32>, %dy: tensor<4x8xf32>) -> (tensor<4x8xf32>, tensor<4x8xf32>) {
  %p = nn.matmul %x, %w : tensor<4x6xf32>, tensor<6x8xf32>
  %s = nn.add %p, %b : tensor<4x8xf32>, tensor<8xf32>
  %y = nn.relu %s : tensor<4x8xf32>
  %0 = nn.constant dense<0.0> : tensor<f32>
  %c = nn.compare gt, %y, %0 : tensor<4x8xf32>, tensor<f32>
  %d = nn.select %c, %dy, %0 : tensor<4x8xi1>, tensor<4x8xf32>, tensor<f32>
  return %y, %d : tensor<4x8xf32>, tensor<4x8xf32>
}

// -----

// Where somebody reads the sum as well, the relu stays.
// CHECK-LABEL: func.func @predict
// CHECK-NEXT: %[[S:.*]] = nn.matmul %arg0, %arg1 bias %arg2 : tensor<4x6xf32>
// CHECK-NEXT: %[[Y:.*]] = nn.relu %[[S]]
// CHECK-NEXT: return %[[S]], %[[Y]]
func.func @predict(%x: tensor<4x6xf32>, %w: tensor<6x8xf32>, %b: tensor<8xf32>) -> (tensor<4x8xf32>, tensor<4x8xf32>) {
  %p = nn.matmul %x, %w : tensor<4x6xf32>, tensor<6x8xf32>
  %s = nn.add %p, %b : tensor<4x8xf32>, tensor<8xf32>
  %y = nn.relu %s : tensor<4x8xf32>
  return %s, %y : tensor<4x8xf32>, tensor<4x8xf32>
}

// -----

// Where somebody reads the product as well, everything stays.
// CHECK-LABEL: func.func @predict
// CHECK-NEXT: nn.matmul %arg0, %arg1 : tensor<4x6xf32>
// CHECK-NEXT: nn.add
func.func @predict(%x: tensor<4x6xf32>, %w: tensor<6x8xf32>, %b: tensor<8xf32>) -> (tensor<4x8xf32>, tensor<4x8xf32>) {
  %p = nn.matmul %x, %w : tensor<4x6xf32>, tensor<6x8xf32>
  %s = nn.add %p, %b : tensor<4x8xf32>, tensor<8xf32>
  return %p, %s : tensor<4x8xf32>, tensor<4x8xf32>
}

// -----

// No bias: one number per row, another tensor, one number for all, and a row
// that repeats a column.
// CHECK-LABEL: func.func @predict
// CHECK-NOT: bias
// CHECK: return
func.func @predict(%x: tensor<4x6xf32>, %w: tensor<6x8xf32>, %rows: tensor<4x1xf32>, %z: tensor<4x8xf32>, %b: tensor<8xf32>, %v: tensor<6x1xf32>) -> (tensor<4x8xf32>, tensor<4x8xf32>, tensor<4x8xf32>, tensor<4x8xf32>) {
  %0 = nn.matmul %x, %w : tensor<4x6xf32>, tensor<6x8xf32>
  %1 = nn.add %0, %rows : tensor<4x8xf32>, tensor<4x1xf32>
  %2 = nn.matmul %x, %w : tensor<4x6xf32>, tensor<6x8xf32>
  %3 = nn.add %2, %z : tensor<4x8xf32>, tensor<4x8xf32>
  %4 = nn.constant dense<1.0> : tensor<8xf32>
  %5 = nn.matmul %x, %w : tensor<4x6xf32>, tensor<6x8xf32>
  %6 = nn.add %5, %4 : tensor<4x8xf32>, tensor<8xf32>
  %7 = nn.matmul %x, %v : tensor<4x6xf32>, tensor<6x1xf32>
  %8 = nn.add %7, %b : tensor<4x1xf32>, tensor<8xf32>
  return %1, %3, %6, %8 : tensor<4x8xf32>, tensor<4x8xf32>, tensor<4x8xf32>, tensor<4x8xf32>
}

// -----

// Ranks have parts of the sums: the bias is added once, behind the all_reduce.
// Where they have columns, each has the bias of its own.
// CHECK-LABEL: func.func @predict_c0
// CHECK: %[[P:.*]] = nn.matmul %arg0, %arg1 {spmd.split = #dist.split<k = [row]>}
// CHECK: %[[S:.*]] = spmd.all_reduce sum %[[P]]
// CHECK: nn.add %[[S]], %arg2
// CHECK: nn.matmul %arg3, %arg1 bias %arg4 {relu, spmd.split = #dist.split<n = [row]>}
module attributes {dist.grid = #dist.grid<row = 2>} {
  spmd.class @c0 ranks [0, 1]
  func.func @predict_c0(%x: tensor<4x3xf32>, %w: tensor<3x8xf32>, %b: tensor<8xf32>, %z: tensor<2x3xf32>, %part: tensor<8xf32>) -> (tensor<4x8xf32>, tensor<2x8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<predict>} {
    %p = nn.matmul %x, %w {spmd.split = #dist.split<k = [row]>} : tensor<4x3xf32>, tensor<3x8xf32>
    %s = spmd.all_reduce sum %p over ["row"] : tensor<4x8xf32>
    %y = nn.add %s, %b : tensor<4x8xf32>, tensor<8xf32>
    %q = nn.matmul %z, %w {spmd.split = #dist.split<n = [row]>} : tensor<2x3xf32>, tensor<3x8xf32>
    %t = nn.add %q, %part {spmd.split = #dist.split<d1 = [row]>} : tensor<2x8xf32>, tensor<8xf32>
    %u = nn.relu %t : tensor<2x8xf32>
    return %y, %u : tensor<4x8xf32>, tensor<2x8xf32>
  }
}

// -----

// Nor is a partial sum given a bias that somebody adds before it is whole.
// CHECK-LABEL: func.func @predict_c0
// CHECK-NOT: bias
module attributes {dist.grid = #dist.grid<row = 2>} {
  spmd.class @c0 ranks [0, 1]
  func.func @predict_c0(%x: tensor<1x3xf32>, %w: tensor<3x8xf32>, %b: tensor<8xf32>) -> tensor<1x8xf32> attributes {spmd.class = @c0, spmd.phase = #spmd.phase<predict>} {
    %p = nn.matmul %x, %w {spmd.split = #dist.split<k = [row]>} : tensor<1x3xf32>, tensor<3x8xf32>
    %s = nn.add %p, %b : tensor<1x8xf32>, tensor<8xf32>
    %y = spmd.all_reduce sum %s over ["row"] : tensor<1x8xf32>
    return %y : tensor<1x8xf32>
  }
}

// -----

// A product does not move across a new value of what it may read.
// CHECK-LABEL: func.func @step
// CHECK: nn.matmul %{{.*}} : tensor<4x6xf32>, tensor<6x8xf32>
// CHECK-NEXT: nn.assign @w
// CHECK-NEXT: nn.add
nn.variable @w state : tensor<6x8xf32> = dense<1.0> : tensor<6x8xf32>
func.func @step(%x: tensor<4x6xf32>, %new: tensor<6x8xf32>, %b: tensor<8xf32>) -> tensor<4x8xf32> {
  %w = nn.read @w : tensor<6x8xf32>
  %p = nn.matmul %x, %w : tensor<4x6xf32>, tensor<6x8xf32>
  nn.assign @w, %new : tensor<6x8xf32>
  %y = nn.add %p, %b : tensor<4x8xf32>, tensor<8xf32>
  return %y : tensor<4x8xf32>
}
