// RUN: partita-opt %s -split-input-file -partita-split-halos | FileCheck %s

// CHECK-LABEL: func.func @predict_c0(%arg0: tensor<1x1x4x6xf32>)
// CHECK-NEXT: %[[H:.*]] = spmd.halo_exchange %arg0 {{.*}} {spmd.strips}
// CHECK-NEXT: %[[OWN:.*]] = nn.max_pool %arg0 {{.*}}pads = array<i64: 1, 1, 1, 1>, spmd.windows = {image = array<i64: 5, 6>, own_image = array<i64: 0, 0, 4, 6>, own_windows = array<i64: 0, 0, 4, 6>, pads = array<i64: 1, 1, 0, 1>, windows = array<i64: 4, 6>}
// CHECK-NEXT: %[[ROWS:.*]] = nn.slice %[[H]] {sizes = array<i64: 1, 1, 3, 6>, starts = array<i64: 0, 0, 2, 0>
// CHECK-NEXT: %[[LOW:.*]] = nn.max_pool %[[ROWS]] {{.*}}pads = array<i64: 0, 1, 0, 1>{{.*}} -> tensor<1x1x1x6xf32>
// CHECK-NEXT: %[[Y:.*]] = nn.insert_slice %[[LOW]] into %[[OWN]] {starts = array<i64: 0, 0, 3, 0>}
// CHECK-NEXT: return %[[Y]]
module attributes {dist.grid = #dist.grid<row = 2>} {
  spmd.class @c0 ranks [0]
  func.func @predict_c0(%x: tensor<1x1x4x6xf32>) -> tensor<1x1x4x6xf32> attributes {spmd.class = @c0, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.halo_exchange %x over ["row"]
        from <[[], [], [row], []]>
        to <[[], [], [row] at [0:5, 3:8], []]>
        of tensor<1x1x8x6xf32> : tensor<1x1x4x6xf32> -> tensor<1x1x5x6xf32>
    %y = nn.max_pool %h {kernel = array<i64: 3, 3>, strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 1, 1, 0, 1>} : tensor<1x1x5x6xf32> -> tensor<1x1x4x6xf32>
    return %y : tensor<1x1x4x6xf32>
  }
}

// -----

// A window of four rows has unequal halos: two from above, one from below. The
// bias goes to every part.
// CHECK-LABEL: func.func @predict_c1
// CHECK-NEXT: %[[H:.*]] = spmd.halo_exchange %arg0
// CHECK-NEXT: %[[OWN:.*]] = nn.conv %arg0, %arg1 bias %arg2 {{.*}}pads = array<i64: 2, 0, 1, 0>, spmd.windows
// CHECK-NEXT: %[[A:.*]] = nn.slice %[[H]] {sizes = array<i64: 1, 1, 5, 4>, starts = array<i64: 0, 0, 0, 0>
// CHECK-NEXT: %[[B:.*]] = nn.slice %[[H]] {sizes = array<i64: 1, 1, 4, 4>, starts = array<i64: 0, 0, 39, 0>
// CHECK-NEXT: %[[TOP:.*]] = nn.conv %[[A]], %arg1 bias %arg2 {{.*}}pads = array<i64: 0, 0, 0, 0>
// CHECK-NEXT: %[[Y:.*]] = nn.insert_slice %[[TOP]] into %[[OWN]] {starts = array<i64: 0, 0, 0, 0>}
// CHECK-NEXT: %[[END:.*]] = nn.conv %[[B]], %arg1 bias %arg2
// CHECK-NEXT: nn.insert_slice %[[END]] into %[[Y]] {starts = array<i64: 0, 0, 39, 0>}
module attributes {dist.grid = #dist.grid<row = 3>} {
  spmd.class @c1 ranks [1]
  func.func @predict_c1(%x: tensor<1x1x40x4xf32>, %w: tensor<1x1x4x1xf32>, %b: tensor<1xf32>) -> tensor<1x1x40x4xf32> attributes {spmd.class = @c1, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.halo_exchange %x over ["row"] from <[[], [], [row], []]> to <[[], [], [row] at [0:41, 38:81, 78:120], []]> of tensor<1x1x120x4xf32> : tensor<1x1x40x4xf32> -> tensor<1x1x43x4xf32>
    %y = nn.conv %h, %w bias %b {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<1x1x43x4xf32>, tensor<1x1x4x1xf32>, tensor<1xf32>
    return %y : tensor<1x1x40x4xf32>
  }
}

// -----

// Three of four rows are borders here, so one copy of the shard is cheaper.
// CHECK-LABEL: func.func @predict_c1
// CHECK-NEXT: %[[H:.*]] = spmd.halo_exchange %arg0 {{.*}} of tensor<1x1x12x4xf32> :
// CHECK-NEXT: nn.conv %[[H]]
// CHECK-NEXT: return
module attributes {dist.grid = #dist.grid<row = 3>} {
  spmd.class @c1 ranks [1]
  func.func @predict_c1(%x: tensor<1x1x4x4xf32>, %w: tensor<1x1x4x1xf32>, %b: tensor<1xf32>) -> tensor<1x1x4x4xf32> attributes {spmd.class = @c1, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.halo_exchange %x over ["row"] from <[[], [], [row], []]> to <[[], [], [row] at [0:5, 2:9, 6:12], []]> of tensor<1x1x12x4xf32> : tensor<1x1x4x4xf32> -> tensor<1x1x7x4xf32>
    %y = nn.conv %h, %w bias %b {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<1x1x7x4xf32>, tensor<1x1x4x1xf32>, tensor<1xf32>
    return %y : tensor<1x1x4x4xf32>
  }
}

// -----

// The gradient by the input is computed for the own rows alone. That by the
// filter has a term for the row of the halo.
// CHECK-LABEL: func.func @gradients_c0
// CHECK-NEXT: %[[X:.*]] = spmd.halo_exchange %arg0 {{.*}} {spmd.strips}
// CHECK-NEXT: %[[DY:.*]] = spmd.halo_exchange %arg1 {{.*}} {spmd.strips}
// CHECK-NEXT: %[[OWN:.*]] = nn.conv_input_grad %arg1, %arg2 {{.*}}pads = array<i64: 1, 1>, {{.*}} -> tensor<1x1x40xf32>
// CHECK-NEXT: %[[ROWS:.*]] = nn.slice %[[DY]] {sizes = array<i64: 1, 1, 3>, starts = array<i64: 0, 0, 38>
// CHECK-NEXT: %[[END:.*]] = nn.conv_input_grad %[[ROWS]], %arg2 {{.*}}pads = array<i64: 2, 2>, {{.*}} -> tensor<1x1x1xf32>
// CHECK-NEXT: %[[DX:.*]] = nn.insert_slice %[[END]] into %[[OWN]] {starts = array<i64: 0, 0, 39>}
// CHECK-NEXT: %[[MAIN:.*]] = nn.conv_filter_grad %arg0, %arg1 {{.*}}pads = array<i64: 1, 1>, spmd.windows
// CHECK-NEXT: %[[HALO:.*]] = nn.slice %[[X]] {sizes = array<i64: 1, 1, 1>, starts = array<i64: 0, 0, 40>
// CHECK-NEXT: %[[LAST:.*]] = nn.slice %arg1 {sizes = array<i64: 1, 1, 1>, starts = array<i64: 0, 0, 39>
// CHECK-NEXT: %[[TERM:.*]] = nn.conv_filter_grad %[[HALO]], %[[LAST]] {{.*}}pads = array<i64: 2, 0>
// CHECK-NEXT: %[[DW:.*]] = nn.fused(%[[MAIN]], %[[TERM]]
// CHECK: arith.addf
// CHECK: return %[[DX]], %[[DW]]
module attributes {dist.grid = #dist.grid<row = 2>} {
  spmd.class @c0 ranks [0]
  func.func @gradients_c0(%x: tensor<1x1x40xf32>, %dy: tensor<1x1x40xf32>, %w: tensor<1x1x3xf32>) -> (tensor<1x1x40xf32>, tensor<1x1x3xf32>) attributes {spmd.class = @c0, spmd.phase = "gradients"} {
    %h = spmd.halo_exchange %x over ["row"] from <[[], [], [row]]> to <[[], [], [row] at [0:41, 39:80]]> of tensor<1x1x80xf32> : tensor<1x1x40xf32> -> tensor<1x1x41xf32>
    %g = spmd.halo_exchange %dy over ["row"] from <[[], [], [row]]> to <[[], [], [row] at [0:41, 39:80]]> of tensor<1x1x80xf32> : tensor<1x1x40xf32> -> tensor<1x1x41xf32>
    %all = nn.conv_input_grad %g, %w {strides = array<i64: 1>, dilations = array<i64: 1>, pads = array<i64: 1, 0>} : tensor<1x1x41xf32>, tensor<1x1x3xf32> -> tensor<1x1x42xf32>
    %dx = spmd.slice %all over [] from <[[], [], [row] at [0:42, 38:80]]> to <[[], [], [row]]> of tensor<1x1x80xf32> : tensor<1x1x42xf32> -> tensor<1x1x40xf32>
    %dw = nn.conv_filter_grad %h, %dy {strides = array<i64: 1>, dilations = array<i64: 1>, pads = array<i64: 1, 0>} : tensor<1x1x41xf32>, tensor<1x1x40xf32> -> tensor<1x1x3xf32>
    return %dx, %dw : tensor<1x1x40xf32>, tensor<1x1x3xf32>
  }
}

// -----

// With stride 2 only rank 1 has a halo. Rank 0 sends, and copies nothing.
// CHECK-LABEL: func.func @predict_c0
// CHECK-NEXT: spmd.halo_exchange %arg0 {{.*}} {spmd.strips}
// CHECK-NEXT: nn.max_pool %arg0
// CHECK-NEXT: return
// CHECK-LABEL: func.func @predict_c1
// CHECK-NEXT: %[[H:.*]] = spmd.halo_exchange %arg0
// CHECK-NEXT: %[[OWN:.*]] = nn.max_pool %arg0 {{.*}}pads = array<i64: 1, 0>, spmd.windows
// CHECK-NEXT: %[[ROWS:.*]] = nn.slice %[[H]] {sizes = array<i64: 1, 1, 3>, starts = array<i64: 0, 0, 0>
// CHECK-NEXT: %[[TOP:.*]] = nn.max_pool %[[ROWS]] {{.*}}pads = array<i64: 0, 0>{{.*}} -> tensor<1x1x1xf32>
// CHECK-NEXT: nn.insert_slice %[[TOP]] into %[[OWN]] {starts = array<i64: 0, 0, 0>}
module attributes {dist.grid = #dist.grid<row = 2>} {
  spmd.class @c0 ranks [0]
  spmd.class @c1 ranks [1]
  func.func @predict_c0(%x: tensor<1x1x8xf32>) -> tensor<1x1x4xf32> attributes {spmd.class = @c0, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.halo_exchange %x over ["row"] from <[[], [], [row]]> to <[[], [], [row] at [0:8, 7:16]]> of tensor<1x1x16xf32> : tensor<1x1x8xf32> -> tensor<1x1x8xf32>
    %y = nn.max_pool %h {kernel = array<i64: 3>, strides = array<i64: 2>, dilations = array<i64: 1>, pads = array<i64: 1, 0>} : tensor<1x1x8xf32> -> tensor<1x1x4xf32>
    return %y : tensor<1x1x4xf32>
  }
  func.func @predict_c1(%x: tensor<1x1x8xf32>) -> tensor<1x1x4xf32> attributes {spmd.class = @c1, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.halo_exchange %x over ["row"] from <[[], [], [row]]> to <[[], [], [row] at [0:8, 7:16]]> of tensor<1x1x16xf32> : tensor<1x1x8xf32> -> tensor<1x1x9xf32>
    %y = nn.max_pool %h {kernel = array<i64: 3>, strides = array<i64: 2>, dilations = array<i64: 1>, pads = array<i64: 0, 0>} : tensor<1x1x9xf32> -> tensor<1x1x4xf32>
    return %y : tensor<1x1x4xf32>
  }
}

// -----

// With dilation 2 a window of three spans five rows, and the halo has two.
// CHECK-LABEL: func.func @predict_c0
// CHECK-NEXT: %[[H:.*]] = spmd.halo_exchange %arg0
// CHECK-NEXT: %[[OWN:.*]] = nn.avg_pool %arg0 {{.*}}pads = array<i64: 2, 2>, spmd.windows
// CHECK-NEXT: %[[ROWS:.*]] = nn.slice %[[H]] {sizes = array<i64: 1, 1, 6>, starts = array<i64: 0, 0, 4>
// CHECK-NEXT: %[[END:.*]] = nn.avg_pool %[[ROWS]] {{.*}}pads = array<i64: 0, 0>{{.*}} -> tensor<1x1x2xf32>
// CHECK-NEXT: nn.insert_slice %[[END]] into %[[OWN]] {starts = array<i64: 0, 0, 6>}
module attributes {dist.grid = #dist.grid<row = 2>} {
  spmd.class @c0 ranks [0]
  func.func @predict_c0(%x: tensor<1x1x8xf32>) -> tensor<1x1x8xf32> attributes {spmd.class = @c0, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.halo_exchange %x over ["row"] from <[[], [], [row]]> to <[[], [], [row] at [0:10, 6:16]]> of tensor<1x1x16xf32> : tensor<1x1x8xf32> -> tensor<1x1x10xf32>
    %y = nn.avg_pool %h {kernel = array<i64: 3>, strides = array<i64: 1>, dilations = array<i64: 2>, pads = array<i64: 2, 0>, count_include_pad} : tensor<1x1x10xf32> -> tensor<1x1x8xf32>
    return %y : tensor<1x1x8xf32>
  }
}

// -----

// Two dimensions are sharded. The last row reads the corner too, so the last
// column leaves it out.
// CHECK-LABEL: func.func @predict_c0
// CHECK-NEXT: %[[H:.*]] = spmd.halo_exchange %arg0
// CHECK-NEXT: %[[OWN:.*]] = nn.max_pool %arg0 {{.*}}pads = array<i64: 1, 1, 1, 1>, spmd.windows
// CHECK-NEXT: %[[A:.*]] = nn.slice %[[H]] {sizes = array<i64: 1, 1, 3, 41>, starts = array<i64: 0, 0, 38, 0>
// CHECK-NEXT: %[[B:.*]] = nn.slice %[[H]] {sizes = array<i64: 1, 1, 40, 3>, starts = array<i64: 0, 0, 0, 38>
// CHECK-NEXT: %[[LOW:.*]] = nn.max_pool %[[A]] {{.*}}pads = array<i64: 0, 1, 0, 0>{{.*}} -> tensor<1x1x1x40xf32>
// CHECK-NEXT: %[[Y:.*]] = nn.insert_slice %[[LOW]] into %[[OWN]] {starts = array<i64: 0, 0, 39, 0>}
// CHECK-NEXT: %[[RIGHT:.*]] = nn.max_pool %[[B]] {{.*}}pads = array<i64: 1, 0, 0, 0>{{.*}} -> tensor<1x1x39x1xf32>
// CHECK-NEXT: nn.insert_slice %[[RIGHT]] into %[[Y]] {starts = array<i64: 0, 0, 0, 39>}
module attributes {dist.grid = #dist.grid<row = 2, col = 2>} {
  spmd.class @c0 ranks [0]
  func.func @predict_c0(%x: tensor<1x1x40x40xf32>) -> tensor<1x1x40x40xf32> attributes {spmd.class = @c0, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.halo_exchange %x over ["row", "col"] from <[[], [], [row], [col]]> to <[[], [], [row] at [0:41, 39:80], [col] at [0:41, 39:80]]> of tensor<1x1x80x80xf32> : tensor<1x1x40x40xf32> -> tensor<1x1x41x41xf32>
    %y = nn.max_pool %h {kernel = array<i64: 3, 3>, strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 1, 1, 0, 0>} : tensor<1x1x41x41xf32> -> tensor<1x1x40x40xf32>
    return %y : tensor<1x1x40x40xf32>
  }
}

// -----

// The last window hangs over the edge (ceil mode). That is no padding, which a
// mean would count.
// CHECK-LABEL: func.func @predict_c1
// CHECK: nn.avg_pool %arg0 {{.*}}pads = array<i64: 1, 0>, spmd.windows
// CHECK: nn.insert_slice
// CHECK: nn.max_pool %arg1 {{.*}}pads = array<i64: 1, 0>, spmd.windows
// CHECK: nn.insert_slice
module attributes {dist.grid = #dist.grid<row = 2>} {
  spmd.class @c1 ranks [1]
  func.func @predict_c1(%x: tensor<1x1x3xf32>, %z: tensor<1x1x3xf32>) -> (tensor<1x1x2xf32>, tensor<1x1x2xf32>) attributes {spmd.class = @c1, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.halo_exchange %x over ["row"] from <[[], [], [row] at [0:5, 5:8]]> to <[[], [], [row] at [0:5, 4:8]]> of tensor<1x1x8xf32> : tensor<1x1x3xf32> -> tensor<1x1x4xf32>
    %y = nn.avg_pool %h {kernel = array<i64: 3>, strides = array<i64: 2>, dilations = array<i64: 1>, pads = array<i64: 0, 0>, count_include_pad} : tensor<1x1x4xf32> -> tensor<1x1x2xf32>
    %g = spmd.halo_exchange %z over ["row"] from <[[], [], [row] at [0:5, 5:8]]> to <[[], [], [row] at [0:5, 4:8]]> of tensor<1x1x8xf32> : tensor<1x1x3xf32> -> tensor<1x1x4xf32>
    %m = nn.max_pool %g {kernel = array<i64: 3>, strides = array<i64: 2>, dilations = array<i64: 1>, pads = array<i64: 0, 0>} : tensor<1x1x4xf32> -> tensor<1x1x2xf32>
    return %y, %m : tensor<1x1x2xf32>, tensor<1x1x2xf32>
  }
}

// -----

// Ranks of the class have their own rows at different places of what they
// exchange: one program cannot say which results need them alone.
// CHECK-LABEL: func.func @predict_c0
// CHECK: nn.max_pool
// CHECK-NOT: nn.max_pool
module attributes {dist.grid = #dist.grid<row = 2>} {
  spmd.class @c0 ranks [0, 1]
  func.func @predict_c0(%x: tensor<1x1x4xf32>) -> tensor<1x1x3xf32> attributes {spmd.class = @c0, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.halo_exchange %x over ["row"] from <[[], [], [row]]> to <[[], [], [row] at [0:5, 3:8]]> of tensor<1x1x8xf32> : tensor<1x1x4xf32> -> tensor<1x1x5xf32>
    %y = nn.max_pool %h {kernel = array<i64: 3>, strides = array<i64: 1>, dilations = array<i64: 1>, pads = array<i64: 0, 0>} : tensor<1x1x5xf32> -> tensor<1x1x3xf32>
    return %y : tensor<1x1x3xf32>
  }
}

// -----

// One row each: every result needs a neighbour's.
// CHECK-LABEL: func.func @predict_c1
// CHECK: nn.max_pool
// CHECK-NOT: nn.max_pool
module attributes {dist.grid = #dist.grid<row = 3>} {
  spmd.class @c1 ranks [1]
  func.func @predict_c1(%x: tensor<1x1x1xf32>) -> tensor<1x1x1xf32> attributes {spmd.class = @c1, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.halo_exchange %x over ["row"] from <[[], [], [row]]> to <[[], [], [row] at [0:2, 0:3, 1:3]]> of tensor<1x1x3xf32> : tensor<1x1x1xf32> -> tensor<1x1x3xf32>
    %y = nn.max_pool %h {kernel = array<i64: 3>, strides = array<i64: 1>, dilations = array<i64: 1>, pads = array<i64: 0, 0>} : tensor<1x1x3xf32> -> tensor<1x1x1xf32>
    return %y : tensor<1x1x1xf32>
  }
}

// -----

// Two operations share one exchange.
// CHECK-LABEL: func.func @predict_c0
// CHECK-NEXT: spmd.halo_exchange %arg0 {{.*}} {spmd.strips}
// CHECK-NEXT: nn.max_pool %arg0
// CHECK: nn.insert_slice
// CHECK-NEXT: nn.avg_pool %arg0
// CHECK: nn.insert_slice
module attributes {dist.grid = #dist.grid<row = 2>} {
  spmd.class @c0 ranks [0]
  func.func @predict_c0(%x: tensor<1x1x4xf32>) -> (tensor<1x1x4xf32>, tensor<1x1x4xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.halo_exchange %x over ["row"] from <[[], [], [row]]> to <[[], [], [row] at [0:5, 3:8]]> of tensor<1x1x8xf32> : tensor<1x1x4xf32> -> tensor<1x1x5xf32>
    %y = nn.max_pool %h {kernel = array<i64: 3>, strides = array<i64: 1>, dilations = array<i64: 1>, pads = array<i64: 1, 0>} : tensor<1x1x5xf32> -> tensor<1x1x4xf32>
    %z = nn.avg_pool %h {kernel = array<i64: 3>, strides = array<i64: 1>, dilations = array<i64: 1>, pads = array<i64: 1, 0>} : tensor<1x1x5xf32> -> tensor<1x1x4xf32>
    return %y, %z : tensor<1x1x4xf32>, tensor<1x1x4xf32>
  }
}

// -----

// Any other operation reads the assembled shard.
// CHECK-LABEL: func.func @step_c0
// CHECK: %[[H:.*]] = spmd.halo_exchange {{.*}} of tensor<1x1x8xf32> :
// CHECK-NEXT: nn.relu %[[H]]
// CHECK-NEXT: return
module attributes {dist.grid = #dist.grid<row = 2>} {
  spmd.class @c0 ranks [0]
  func.func @step_c0(%x: tensor<1x1x4xf32>) -> tensor<1x1x5xf32> attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %h = spmd.halo_exchange %x over ["row"] from <[[], [], [row]]> to <[[], [], [row] at [0:5, 3:8]]> of tensor<1x1x8xf32> : tensor<1x1x4xf32> -> tensor<1x1x5xf32>
    %y = nn.relu %h : tensor<1x1x5xf32>
    return %y : tensor<1x1x5xf32>
  }
}

// -----

// Ranks 0 and 2 compute the same rows from different shards. Mended borders
// would let them round differently.
// CHECK-LABEL: func.func @predict_c0
// CHECK-NEXT: %[[H:.*]] = spmd.exchange %arg0
// CHECK-NEXT: nn.conv %[[H]]
// CHECK-NEXT: return
module attributes {dist.grid = #dist.grid<a = 2, b = 2>} {
  spmd.class @c0 ranks [0]
  func.func @predict_c0(%x: tensor<1x1x40x4xf32>, %w: tensor<1x1x3x1xf32>) -> tensor<1x1x39x4xf32> attributes {spmd.class = @c0, spmd.phase = #spmd.phase<predict>} {
    %h = spmd.exchange %x over ["a"] from <[[], [], [a], []]> to <[[], [], [b] at [0:41, 39:80], []]> of tensor<1x1x80x4xf32> : tensor<1x1x40x4xf32> -> tensor<1x1x41x4xf32>
    %y = nn.conv %h, %w {strides = array<i64: 1, 1>, dilations = array<i64: 1, 1>, pads = array<i64: 0, 0, 0, 0>} : tensor<1x1x41x4xf32>, tensor<1x1x3x1xf32>
    return %y : tensor<1x1x39x4xf32>
  }
}
