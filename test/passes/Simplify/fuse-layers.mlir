// RUN: partita-opt %s -split-input-file -partita-fuse-layers | FileCheck %s

// CHECK: partita.rewrites = "partita-fuse-layers,attention-terms"
// CHECK-LABEL: func.func @forward(
// CHECK-NEXT: nn.attention %arg0, %arg1, %arg1 {global_shape = array<i64: 2, 4, 8, 8>, scale = 2.500000e-01 : f64}
// CHECK-NEXT: return
func.func @forward(%q: tensor<2x4x8x16xf32>, %k: tensor<2x4x8x16xf32>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %k {transpose_b, alpha = 2.500000e-01 : f64} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %p = nn.softmax %s {axis = 3 : i64} : tensor<2x4x8x8xf32>
  %y = nn.matmul %p, %k : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}

// -----

// A causal mask is recognised without being made.
// CHECK-LABEL: func.func @forward(
// CHECK-NEXT: nn.attention %arg0, %arg0, %arg0 {causal = 0 : i64,
func.func @forward(%q: tensor<2x4x8192x16xf32>) -> tensor<2x4x8192x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8192x16xf32>, tensor<2x4x8192x16xf32>
  %j = nn.iota {size = 8192 : i64} : tensor<8192xf32>
  %i = nn.reshape %j : tensor<8192xf32> -> tensor<8192x1xf32>
  %c = nn.compare gt, %j, %i : tensor<8192xf32>, tensor<8192x1xf32>
  %fill = nn.constant dense<-1.0e9> : tensor<f32>
  %m = nn.select %c, %fill, %s : tensor<8192x8192xi1>, tensor<f32>, tensor<2x4x8192x8192xf32>
  %p = nn.softmax %m {axis = 3 : i64} : tensor<2x4x8192x8192xf32>
  %y = nn.matmul %p, %q : tensor<2x4x8192x8192xf32>, tensor<2x4x8192x16xf32>
  return %y : tensor<2x4x8192x16xf32>
}

// -----

// This one hides the past.
// CHECK-LABEL: func.func @forward(
// CHECK: nn.attention %arg0, %arg0, %arg0 {global_shape{{.*}} window_start = 0 : i64}
func.func @forward(%q: tensor<2x4x8x16xf32>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %j = nn.iota {size = 8 : i64} : tensor<8xf32>
  %i = nn.reshape %j : tensor<8xf32> -> tensor<8x1xf32>
  %c = nn.compare ge, %j, %i : tensor<8xf32>, tensor<8x1xf32>
  %fill = nn.constant dense<0xFF800000> : tensor<f32>
  %m = nn.select %c, %s, %fill : tensor<8x8xi1>, tensor<2x4x8x8xf32>, tensor<f32>
  %p = nn.softmax %m {axis = 3 : i64} : tensor<2x4x8x8xf32>
  %y = nn.matmul %p, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}

// -----

// Causal and padded: only the padding is a tensor.
// CHECK-LABEL: func.func @forward(
// CHECK: nn.attention {{.*}} mask %{{[0-9]+}} {causal = 0 : i64, {{.*}} tensor<2x1x1x8xf32>)
func.func @forward(%q: tensor<2x4x8x16xf32>, %keep: tensor<2x1x1x8xi1>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %j = nn.iota {size = 8 : i64} : tensor<8xf32>
  %i = nn.reshape %j : tensor<8xf32> -> tensor<8x1xf32>
  %c = nn.compare le, %j, %i : tensor<8xf32>, tensor<8x1xf32>
  %fill = nn.constant dense<0xFF800000> : tensor<f32>
  %b = nn.select %c, %keep, %c : tensor<8x8xi1>, tensor<2x1x1x8xi1>, tensor<8x8xi1>
  %m = nn.select %b, %s, %fill : tensor<2x1x8x8xi1>, tensor<2x4x8x8xf32>, tensor<f32>
  %p = nn.softmax %m {axis = 3 : i64} : tensor<2x4x8x8xf32>
  %y = nn.matmul %p, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}

// -----

// With a finite fill a padded query attends to later keys too.
// CHECK-LABEL: func.func @forward(
// CHECK: %[[Q:.*]] = nn.select %{{.*}}, %arg0,
// CHECK: nn.attention %[[Q]], {{.*}} mask %{{[0-9]+}} {global_shape{{.*}} tensor<2x1x8x8xf32>)
func.func @forward(%q: tensor<2x4x8x16xf32>, %keep: tensor<2x1x1x8xi1>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %j = nn.iota {size = 8 : i64} : tensor<8xf32>
  %i = nn.reshape %j : tensor<8xf32> -> tensor<8x1xf32>
  %c = nn.compare le, %j, %i : tensor<8xf32>, tensor<8x1xf32>
  %fill = nn.constant dense<-1.0e9> : tensor<f32>
  %b = nn.select %c, %keep, %c : tensor<8x8xi1>, tensor<2x1x1x8xi1>, tensor<8x8xi1>
  %m = nn.select %b, %s, %fill : tensor<2x1x8x8xi1>, tensor<2x4x8x8xf32>, tensor<f32>
  %p = nn.softmax %m {axis = 3 : i64} : tensor<2x4x8x8xf32>
  %y = nn.matmul %p, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}

// -----

// Gemma 2 caps its scores, and fills a padded window with a finite number.
// CHECK-LABEL: func.func @forward(
// CHECK-NOT: 4096x4096
// CHECK: nn.attention {{.*}} {causal = 0 : i64, {{.*}} outside = -3.4{{.*}} scale = 2.500000e-01 : f64, softcap = 3.200000e+01 : f64, window_start = -511 : i64} {{.*}} tensor<2x1x1x4096xf32>)
func.func @forward(%q: tensor<2x4x4096x16xf32>, %keep: tensor<2x1x1x4096xi1>) -> tensor<2x4x4096x16xf32> {
  %s = nn.matmul %q, %q {transpose_b, alpha = 2.500000e-01 : f64} : tensor<2x4x4096x16xf32>, tensor<2x4x4096x16xf32>
  %cap = nn.constant dense<32.0> : tensor<f32>
  %small = nn.div %s, %cap : tensor<2x4x4096x4096xf32>, tensor<f32>
  %bent = nn.tanh %small : tensor<2x4x4096x4096xf32>
  %capped = nn.mul %bent, %cap : tensor<2x4x4096x4096xf32>, tensor<f32>
  %j = nn.iota {size = 4096 : i64} : tensor<4096xf32>
  %i = nn.reshape %j : tensor<4096xf32> -> tensor<4096x1xf32>
  %size = nn.constant dense<512.0> : tensor<f32>
  %start = nn.sub %i, %size : tensor<4096x1xf32>, tensor<f32>
  %near = nn.compare gt, %j, %start : tensor<4096xf32>, tensor<4096x1xf32>
  %past = nn.compare le, %j, %i : tensor<4096xf32>, tensor<4096x1xf32>
  %band = nn.select %near, %past, %near : tensor<4096x4096xi1>, tensor<4096x4096xi1>, tensor<4096x4096xi1>
  %shown = nn.select %band, %keep, %band : tensor<4096x4096xi1>, tensor<2x1x1x4096xi1>, tensor<4096x4096xi1>
  %zero = nn.constant dense<0.0> : tensor<f32>
  %fill = nn.constant dense<-3.40282347E+38> : tensor<f32>
  %mask = nn.select %shown, %zero, %fill : tensor<2x1x4096x4096xi1>, tensor<f32>, tensor<f32>
  %m = nn.add %capped, %mask : tensor<2x4x4096x4096xf32>, tensor<2x1x4096x4096xf32>
  %p = nn.softmax %m {axis = 3 : i64} : tensor<2x4x4096x4096xf32>
  %y = nn.matmul %p, %q : tensor<2x4x4096x4096xf32>, tensor<2x4x4096x16xf32>
  return %y : tensor<2x4x4096x16xf32>
}

// -----

// An encoder's window reaches to both sides.
// CHECK-LABEL: func.func @forward(
// CHECK: nn.attention %arg0, %arg0, %arg0 {causal = 2 : i64, {{.*}} window_start = -2 : i64}
func.func @forward(%q: tensor<2x4x8x16xf32>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %j = nn.iota {size = 8 : i64} : tensor<8xf32>
  %i = nn.reshape %j : tensor<8xf32> -> tensor<8x1xf32>
  %apart = nn.sub %i, %j : tensor<8x1xf32>, tensor<8xf32>
  %far = nn.abs %apart : tensor<8x8xf32>
  %size = nn.constant dense<2.0> : tensor<f32>
  %c = nn.compare le, %far, %size : tensor<8x8xf32>, tensor<f32>
  %fill = nn.constant dense<0xFF800000> : tensor<f32>
  %m = nn.select %c, %s, %fill : tensor<8x8xi1>, tensor<2x4x8x8xf32>, tensor<f32>
  %p = nn.softmax %m {axis = 3 : i64} : tensor<2x4x8x8xf32>
  %y = nn.matmul %p, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}

// -----

// Swin's windows join the batch. Its mask is not copied for each image, although
// transformers adds it to the bias for all of them.
// CHECK-LABEL: func.func @forward(
// CHECK: nn.attention {{.*}} {biased, global_shape = array<i64: 6, 4, 8, 8>, mask_repeats, {{.*}} tensor<3x1x8x8xf32>, tensor<1x4x8x8xf32>)
nn.variable @bias parameter : tensor<1x4x8x8xf32> = dense<0.0> : tensor<1x4x8x8xf32>
func.func @forward(%q: tensor<2x3x4x8x16xf32>, %shift: tensor<1x3x1x8x8xf32>) -> tensor<2x3x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x3x4x8x16xf32>, tensor<2x3x4x8x16xf32>
  %b = nn.read @bias : tensor<1x4x8x8xf32>
  %each = nn.broadcast %shift : tensor<1x3x1x8x8xf32> -> tensor<2x3x1x8x8xf32>
  %merged = nn.reshape %each : tensor<2x3x1x8x8xf32> -> tensor<6x1x8x8xf32>
  %both = nn.add %b, %merged : tensor<1x4x8x8xf32>, tensor<6x1x8x8xf32>
  %apart = nn.reshape %both : tensor<6x4x8x8xf32> -> tensor<2x3x4x8x8xf32>
  %m = nn.add %s, %apart : tensor<2x3x4x8x8xf32>, tensor<2x3x4x8x8xf32>
  %p = nn.softmax %m {axis = 4 : i64} : tensor<2x3x4x8x8xf32>
  %y = nn.matmul %p, %q : tensor<2x3x4x8x8xf32>, tensor<2x3x4x8x16xf32>
  return %y : tensor<2x3x4x8x16xf32>
}

// -----

// T5 pads its bias for scaled_dot_product_attention.
// CHECK-LABEL: func.func @forward(
// CHECK: nn.attention {{.*}} {biased, {{.*}} mask_replaces_bias, {{.*}} tensor<2x1x1x8xf32>, tensor<1x4x8x8xf32>)
nn.variable @bias parameter : tensor<1x4x8x8xf32> = dense<0.0> : tensor<1x4x8x8xf32>
func.func @forward(%q: tensor<2x4x8x16xf32>, %keep: tensor<2x1x1x8xi1>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %b = nn.read @bias : tensor<1x4x8x8xf32>
  %fill = nn.constant dense<-3.40282347E+38> : tensor<f32>
  %both = nn.select %keep, %b, %fill : tensor<2x1x1x8xi1>, tensor<1x4x8x8xf32>, tensor<f32>
  %m = nn.add %s, %both : tensor<2x4x8x8xf32>, tensor<2x4x8x8xf32>
  %p = nn.softmax %m {axis = 3 : i64} : tensor<2x4x8x8xf32>
  %y = nn.matmul %p, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}

// -----

// A trained bias is an operand of its own.
// CHECK-LABEL: func.func @forward(
// CHECK: nn.attention {{.*}} mask %{{[0-9]+}} {biased, {{.*}} tensor<1x1x8x8xf32>)
nn.variable @bias parameter : tensor<8x8xf32> = dense<0.0> : tensor<8x8xf32>
func.func @forward(%q: tensor<2x4x8x16xf32>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %b = nn.read @bias : tensor<8x8xf32>
  %m = nn.add %s, %b : tensor<2x4x8x8xf32>, tensor<8x8xf32>
  %p = nn.softmax %m {axis = 3 : i64} : tensor<2x4x8x8xf32>
  %y = nn.matmul %p, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}

// -----

// An RMSNorm over the channels of an image.
// CHECK-LABEL: func.func @forward(
// CHECK-NEXT: %[[X:.*]] = nn.transpose %arg0 {permutation = array<i64: 0, 2, 1>}
// CHECK-NEXT: %[[Y:.*]] = nn.layer_norm %[[X]] {eps = 2.500000e-01 : f64, rms}
// CHECK-NEXT: nn.transpose %[[Y]]
func.func @forward(%x: tensor<2x4x3xf32>) -> tensor<2x4x3xf32> {
  %q = nn.mul %x, %x : tensor<2x4x3xf32>, tensor<2x4x3xf32>
  %m = nn.reduce sum %q {axes = array<i64: 1>, scale = 2.500000e-01 : f64} : tensor<2x4x3xf32>
  %k = nn.reshape %m : tensor<2x3xf32> -> tensor<2x1x3xf32>
  %e = nn.constant dense<0.25> : tensor<f32>
  %v = nn.add %e, %k : tensor<f32>, tensor<2x1x3xf32>
  %d = nn.sqrt %v : tensor<2x1x3xf32>
  %y = nn.div %x, %d : tensor<2x4x3xf32>, tensor<2x1x3xf32>
  return %y : tensor<2x4x3xf32>
}

// -----

// Bounds on the keys of each query become two margins, and no matrix is made.
// CHECK-LABEL: func.func @forward(
// CHECK-NOT: 8x8
// CHECK: %[[M:.*]] = nn.concat
// CHECK: nn.attention {{.*}} mask %[[M]] {causal = 0 : i64, {{.*}} tensor<2x8x2xf32>)
func.func @forward(%q: tensor<2x4x8x16xf32>, %first: tensor<2x1x8x1xi64>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %j = nn.constant dense<[0, 1, 2, 3, 4, 5, 6, 7]> : tensor<8xi64>
  %i = nn.reshape %j : tensor<8xi64> -> tensor<8x1xi64>
  %c = nn.compare le, %j, %i : tensor<8xi64>, tensor<8x1xi64>
  %d = nn.compare ge, %j, %first : tensor<8xi64>, tensor<2x1x8x1xi64>
  %fill = nn.constant dense<0xFF800000> : tensor<f32>
  %b = nn.select %c, %d, %c : tensor<8x8xi1>, tensor<2x1x8x8xi1>, tensor<8x8xi1>
  %m = nn.select %b, %s, %fill : tensor<2x1x8x8xi1>, tensor<2x4x8x8xf32>, tensor<f32>
  %p = nn.softmax %m {axis = 3 : i64} : tensor<2x4x8x8xf32>
  %y = nn.matmul %p, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}

// -----

// Keys are hidden where end <= key, so 8 - end of them at the back.
// CHECK-LABEL: func.func @forward(
// CHECK: %[[KEYS:.*]] = nn.constant dense<8.0
// CHECK: %[[BACK:.*]] = nn.sub %[[KEYS]],
// CHECK: %[[MAX:.*]] = nn.max %{{.*}}, %[[BACK]]
// CHECK: nn.concat %{{.*}}, %[[MAX]]
// CHECK: nn.attention {{.*}} tensor<1x8x2xf32>)
func.func @forward(%q: tensor<2x4x8x16xf32>, %end: tensor<8x1xi64>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %j = nn.constant dense<[0, 1, 2, 3, 4, 5, 6, 7]> : tensor<8xi64>
  %c = nn.compare le, %end, %j : tensor<8x1xi64>, tensor<8xi64>
  %fill = nn.constant dense<0xFF800000> : tensor<f32>
  %m = nn.select %c, %fill, %s : tensor<8x8xi1>, tensor<f32>, tensor<2x4x8x8xf32>
  %p = nn.softmax %m {axis = 3 : i64} : tensor<2x4x8x8xf32>
  %y = nn.matmul %p, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}

// -----

// A bound that all queries share stays a vector.
// CHECK-LABEL: func.func @forward(
// CHECK: nn.attention {{.*}} tensor<2x1x1x8xf32>)
func.func @forward(%q: tensor<2x4x8x16xf32>, %end: tensor<2x1x1x1xi64>) -> tensor<2x4x8x16xf32> {
  %s = nn.matmul %q, %q {transpose_b} : tensor<2x4x8x16xf32>, tensor<2x4x8x16xf32>
  %j = nn.constant dense<[0, 1, 2, 3, 4, 5, 6, 7]> : tensor<8xi64>
  %c = nn.compare lt, %j, %end : tensor<8xi64>, tensor<2x1x1x1xi64>
  %fill = nn.constant dense<0xFF800000> : tensor<f32>
  %m = nn.select %c, %s, %fill : tensor<2x1x1x8xi1>, tensor<2x4x8x8xf32>, tensor<f32>
  %p = nn.softmax %m {axis = 3 : i64} : tensor<2x4x8x8xf32>
  %y = nn.matmul %p, %q : tensor<2x4x8x8xf32>, tensor<2x4x8x16xf32>
  return %y : tensor<2x4x8x16xf32>
}
