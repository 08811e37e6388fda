// RUN: partita-opt %s --split-input-file --verify-diagnostics \
// RUN:   --partita-restrict-fast-attention | FileCheck %s

// CHECK: nn.attention {{.*}} {global_shape
module attributes {dist.grid = #dist.grid<data = 2>} {
  func.func @step(%x: tensor<2x1x4x8xbf16>) {
    // expected-warning @below {{--attention fast is ignored where several ranks repeat}}
    %y, %s = nn.attention %x, %x, %x {fast, global_shape = array<i64: 2, 1, 4, 4>, scale = 1.0 : f64} : (tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>) -> (tensor<2x1x4x8xbf16>, tensor<2x1x4x2xf32>)
    return
  }
}

// -----

// The first two share their masks and their split; the others only their masks.
// CHECK: nn.attention {{.*}}, fast, {{.*}}stream = 0
// CHECK: nn.attention {{.*}}, fast, {{.*}}stream = 0
// CHECK: nn.attention {{.*}}>, global_shape{{.*}}stream = 1
// CHECK: nn.attention {{.*}}>, global_shape{{.*}}stream = 1
module attributes {dist.grid = #dist.grid<data = 2>} {
  func.func @step(%x: tensor<2x1x4x8xbf16>) {
    %y0, %s0 = nn.attention %x, %x, %x {dist.split = #dist.split<b = [data]>, fast, global_shape = array<i64: 2, 1, 4, 4>, ratio = 0.5 : f64, scale = 1.0 : f64, stream = 0 : i64} : (tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>) -> (tensor<2x1x4x8xbf16>, tensor<2x1x4x2xf32>)
    %y1, %s1 = nn.attention %x, %x, %x {dist.split = #dist.split<b = [data]>, fast, global_shape = array<i64: 2, 1, 4, 4>, ratio = 0.5 : f64, scale = 1.0 : f64, stream = 0 : i64} : (tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>) -> (tensor<2x1x4x8xbf16>, tensor<2x1x4x2xf32>)
    // expected-warning @below {{--attention fast is ignored where several ranks repeat}}
    %y2, %s2 = nn.attention %x, %x, %x {dist.split = #dist.split<b = [data]>, fast, global_shape = array<i64: 2, 1, 4, 4>, ratio = 0.5 : f64, scale = 1.0 : f64, stream = 1 : i64} : (tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>) -> (tensor<2x1x4x8xbf16>, tensor<2x1x4x2xf32>)
    %y3, %s3 = nn.attention %x, %x, %x {dist.split = #dist.split<q = [data]>, fast, global_shape = array<i64: 2, 1, 4, 4>, ratio = 0.5 : f64, scale = 1.0 : f64, stream = 1 : i64} : (tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>) -> (tensor<2x1x4x8xbf16>, tensor<2x1x4x2xf32>)
    return
  }
}

// -----

// The ranks of the other stages do not repeat a layer.
// CHECK: nn.attention {{.*}}, fast,
module attributes {dist.grid = #dist.grid<pipe = 2, data = 2>} {
  func.func @step(%x: tensor<2x1x4x8xbf16>) {
    %y, %s = nn.attention %x, %x, %x {dist.split = #dist.split<b = [data]>, fast, global_shape = array<i64: 2, 1, 4, 4>, scale = 1.0 : f64} : (tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>, tensor<2x1x4x8xbf16>) -> (tensor<2x1x4x8xbf16>, tensor<2x1x4x2xf32>)
    return
  }
}
