// RUN: partita-opt %s -split-input-file -partita-hoist-weight-casts | FileCheck %s

// CHECK-LABEL: @step_c0
// CHECK-NEXT: %[[COPY:.*]] = nn.read @w.bf16 : tensor<4x4xbf16>
// CHECK-NEXT: nn.matmul %arg0, %[[COPY]]
module attributes {dist.grid = #dist.grid<data = 1>} {
  nn.variable @w parameter : tensor<4x4xf32> = dense<1.0> : tensor<4x4xf32>
  spmd.class @c0 ranks [0]
  func.func @step_c0(%x: tensor<4x4xbf16>)
      attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %w = nn.read @w : tensor<4x4xf32>
    %h = nn.cast %w : tensor<4x4xf32> -> tensor<4x4xbf16>
    %g = nn.matmul %x, %h {wide} : tensor<4x4xbf16>, tensor<4x4xbf16>
    nn.sgd @w, %g : tensor<4x4xf32>
    return
  }
}

// -----

// CHECK: @w parameter {{.*}} {spmd.copy = @w.bf16, spmd.reads_only_copy}
// CHECK-NEXT: @w.bf16 optimizer : tensor<4x4xbf16>
// CHECK-NEXT: @both parameter {{.*}} {spmd.copy = @both.bf16}
// CHECK-NEXT: @both.bf16
// CHECK-NEXT: @fixed frozen {{.*}}xf32>{{$}}
module attributes {dist.grid = #dist.grid<data = 1>} {
  nn.variable @w parameter : tensor<4x4xf32> = dense<1.0> : tensor<4x4xf32>
  nn.variable @both parameter : tensor<4x4xf32> = dense<1.0> : tensor<4x4xf32>
  nn.variable @fixed frozen : tensor<4x4xf32> = dense<1.0> : tensor<4x4xf32>
  spmd.class @c0 ranks [0]
  // CHECK-LABEL: @step_c0
  // CHECK-NEXT: %[[W:.*]] = nn.read @w.bf16
  // CHECK-NEXT: %[[COPY:.*]] = nn.read @both.bf16
  // CHECK-NEXT: %[[BOTH:.*]] = nn.read @both :
  // CHECK-NEXT: %[[FIXED:.*]] = nn.read @fixed
  // CHECK-NEXT: %[[T:.*]] = nn.transpose %[[W]] {{.*}}xbf16>
  // CHECK-NEXT: %[[C:.*]] = nn.cast %[[FIXED]]
  // CHECK-NEXT: nn.matmul %[[T]], %[[COPY]]
  // CHECK-NEXT: nn.matmul %[[T]], %[[C]]
  // CHECK-NEXT: nn.add %{{.*}}, %[[BOTH]]
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %w = nn.read @w : tensor<4x4xf32>
    %both = nn.read @both : tensor<4x4xf32>
    %fixed = nn.read @fixed : tensor<4x4xf32>
    %t = nn.transpose %w {permutation = array<i64: 1, 0>} : tensor<4x4xf32>
    %a = nn.cast %t : tensor<4x4xf32> -> tensor<4x4xbf16>
    %b = nn.cast %both : tensor<4x4xf32> -> tensor<4x4xbf16>
    %c = nn.cast %fixed : tensor<4x4xf32> -> tensor<4x4xbf16>
    %g = nn.matmul %a, %b {wide} : tensor<4x4xbf16>, tensor<4x4xbf16>
    %h = nn.matmul %a, %c {wide} : tensor<4x4xbf16>, tensor<4x4xbf16>
    %s = nn.add %h, %both : tensor<4x4xf32>, tensor<4x4xf32>
    nn.sgd @w, %g : tensor<4x4xf32>
    nn.sgd @both, %s : tensor<4x4xf32>
    return
  }
  // Evaluation in f32 reads the parameter itself.
  // CHECK-LABEL: @eval_c0
  // CHECK-NEXT: nn.read @w :
  func.func @eval_c0() -> tensor<4x4xf32> attributes {spmd.class = @c0, spmd.phase = #spmd.phase<eval>} {
    %w = nn.read @w : tensor<4x4xf32>
    return %w : tensor<4x4xf32>
  }
}
