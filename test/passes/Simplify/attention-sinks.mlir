// RUN: partita-opt %s -split-input-file -partita-fuse-layers | FileCheck %s

// Beside a sink, a finite fill hides a key for good.
// CHECK-LABEL: func.func @forward(
// CHECK: dense<0xFF800000>
// CHECK: nn.attention %arg0, %arg0, %arg0 mask %{{[0-9]+}}, %arg1 {{.*}}has_sinks
// CHECK-NOT: nn.softmax
func.func @forward(%q: tensor<2x4x8x16xf32>, %sinks: tensor<1x4x1x1xf32>, %keep: tensor<2x1x1x8xi1>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %fill = nn.constant dense<-1.0e9> : tensor<f32>
  %m = nn.select %keep, %s, %fill : tensor<2x1x1x8xi1>, tensor<2x4x8x8xf32>, tensor<f32>
  %b = nn.broadcast %sinks : tensor<1x4x1x1xf32> -> tensor<2x4x8x1xf32>
  %c = nn.concat %m, %b {axis = 3 : i64} : tensor<2x4x8x8xf32>, tensor<2x4x8x1xf32>
  %max = nn.reduce max %c {axes = array<i64: 3>} : tensor<2x4x8x9xf32>
  %r = nn.reshape %max : tensor<2x4x8xf32> -> tensor<2x4x8x1xf32>
  %d = nn.sub %c, %r : tensor<2x4x8x9xf32>, tensor<2x4x8x1xf32>
  %p = nn.softmax %d {axis = 3 : i64} : tensor<2x4x8x9xf32>
  %w = nn.slice %p {sizes = array<i64: 2, 4, 8, 8>, starts = array<i64: 0, 0, 0, 0>, steps = array<i64: 1, 1, 1, 1>} : tensor<2x4x8x9xf32>
  %y = nn.matmul %w, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}

// -----

// Another column is dropped than the one that was appended.
// CHECK-LABEL: func.func @forward(
// CHECK: nn.softmax
func.func @forward(%q: tensor<2x4x8x16xf32>, %sinks: tensor<1x4x1x1xf32>, %keep: tensor<2x1x1x8xi1>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %fill = nn.constant dense<-1.0e9> : tensor<f32>
  %m = nn.select %keep, %s, %fill : tensor<2x1x1x8xi1>, tensor<2x4x8x8xf32>, tensor<f32>
  %b = nn.broadcast %sinks : tensor<1x4x1x1xf32> -> tensor<2x4x8x1xf32>
  %c = nn.concat %m, %b {axis = 3 : i64} : tensor<2x4x8x8xf32>, tensor<2x4x8x1xf32>
  %max = nn.reduce max %c {axes = array<i64: 3>} : tensor<2x4x8x9xf32>
  %r = nn.reshape %max : tensor<2x4x8xf32> -> tensor<2x4x8x1xf32>
  %d = nn.sub %c, %r : tensor<2x4x8x9xf32>, tensor<2x4x8x1xf32>
  %p = nn.softmax %d {axis = 3 : i64} : tensor<2x4x8x9xf32>
  %w = nn.slice %p {sizes = array<i64: 2, 4, 8, 8>, starts = array<i64: 0, 0, 0, 1>, steps = array<i64: 1, 1, 1, 1>} : tensor<2x4x8x9xf32>
  %y = nn.matmul %w, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}

// -----

// The column differs between queries.
// CHECK-LABEL: func.func @forward(
// CHECK: nn.softmax
func.func @forward(%q: tensor<2x4x8x16xf32>, %sinks: tensor<1x4x8x1xf32>, %keep: tensor<2x1x1x8xi1>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %fill = nn.constant dense<-1.0e9> : tensor<f32>
  %m = nn.select %keep, %s, %fill : tensor<2x1x1x8xi1>, tensor<2x4x8x8xf32>, tensor<f32>
  %b = nn.broadcast %sinks : tensor<1x4x8x1xf32> -> tensor<2x4x8x1xf32>
  %c = nn.concat %m, %b {axis = 3 : i64} : tensor<2x4x8x8xf32>, tensor<2x4x8x1xf32>
  %max = nn.reduce max %c {axes = array<i64: 3>} : tensor<2x4x8x9xf32>
  %r = nn.reshape %max : tensor<2x4x8xf32> -> tensor<2x4x8x1xf32>
  %d = nn.sub %c, %r : tensor<2x4x8x9xf32>, tensor<2x4x8x1xf32>
  %p = nn.softmax %d {axis = 3 : i64} : tensor<2x4x8x9xf32>
  %w = nn.slice %p {sizes = array<i64: 2, 4, 8, 8>, starts = array<i64: 0, 0, 0, 0>, steps = array<i64: 1, 1, 1, 1>} : tensor<2x4x8x9xf32>
  %y = nn.matmul %w, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}
