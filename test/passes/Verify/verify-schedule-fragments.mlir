// RUN: partita-opt %s --split-input-file --partita-verify-schedule --verify-diagnostics -o /dev/null

// The first class is in another communicator than the two that disagree.
module attributes {dist.grid = #dist.grid<stage = 2, data = 2>} {
  spmd.class @c0 ranks [0, 1] {arena_bytes = 64 : i64}
  spmd.class @c1 ranks [2] {arena_bytes = 64 : i64}
  spmd.class @c2 ranks [3] {arena_bytes = 64 : i64}
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    return
  }
  func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    %b = spmd.buffer bucket "b" at 0 : memref<4xf32>
    spmd.communicate all_reduce sum %b on comm over ["data"] label "b" : memref<4xf32> for gradients
    return
  }
  // expected-error @+1 {{communication differs from that of @step_c1 in the communicator over ["data"] of ranks 2 and 3}}
  func.func @step_c2() attributes {spmd.class = @c2, spmd.phase = #spmd.phase<step>} {
    %b = spmd.buffer bucket "b" at 0 : memref<4xf32>
    spmd.communicate all_reduce sum %b on comm over ["data"] label "b" : memref<4xf32> for norm
    return
  }
}

// -----

// Trip counts differ beyond the trips that are unrolled.
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0] {arena_bytes = 64 : i64}
  spmd.class @c1 ranks [1] {arena_bytes = 64 : i64}
  spmd.schedule @c0 {
    spmd.repeat 7 {
      spmd.call forward batch 0
      spmd.call backward batch 0
    }
    spmd.call update
  }
  spmd.schedule @c1 {
    spmd.repeat 8 {
      spmd.call forward batch 0
      spmd.call backward batch 0
    }
    spmd.call update
  }
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %b = spmd.buffer bucket "b" at 0 : memref<4xf32>
    spmd.fragment forward {
      spmd.communicate all_reduce sum %b on comm over ["data"] label "b" : memref<4xf32>
    }
    spmd.fragment backward {}
    spmd.fragment update {}
    return
  }
  // expected-error @+1 {{communication differs from that of @step_c0}}
  func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    %b = spmd.buffer bucket "b" at 0 : memref<4xf32>
    spmd.fragment forward {
      spmd.communicate all_reduce sum %b on comm over ["data"] label "b" : memref<4xf32>
    }
    spmd.fragment backward {}
    spmd.fragment update {}
    return
  }
}

// -----

// With two micro-batches alive, a saved value needs a stride.
module attributes {dist.grid = #dist.grid<data = 1>} {
  spmd.class @c0 ranks [0] {arena_bytes = 256 : i64}
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call forward batch 1 slot 1
    spmd.call backward batch 0
    spmd.call backward batch 1 slot 1
    spmd.call update
  }
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %kept = spmd.buffer temporary "kept" at 0 {stride = 64 : i64} : memref<4xf32>
    %lost = spmd.buffer temporary "lost" at 128 : memref<4xf32>
    %y = spmd.buffer temporary "y" at 192 : memref<4xf32>
    spmd.fragment forward {
      spmd.launch "nn.fill" on compute() -> (%kept) : () -> (memref<4xf32>)
      spmd.launch "nn.fill" on compute() -> (%lost) : () -> (memref<4xf32>)
    }
    spmd.fragment backward {
      spmd.launch "nn.relu" on compute(%kept) -> (%y) : (memref<4xf32>) -> (memref<4xf32>)
      // expected-error @+1 {{buffer 'lost' holds a value of another micro-batch}}
      spmd.launch "nn.relu" on compute(%lost) -> (%y) : (memref<4xf32>) -> (memref<4xf32>)
    }
    spmd.fragment update {}
    return
  }
}

// -----

// Streams do not drain between two trips of a loop.
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0, 1] {arena_bytes = 64 : i64}
  spmd.schedule @c0 {
    spmd.repeat 3 {
      spmd.call forward batch 0
      spmd.call backward batch 0
    }
    spmd.call update
  }
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %b = spmd.buffer temporary "b" at 0 : memref<4xf32>
    spmd.fragment forward {
      // expected-error @+1 {{bytes 0 to 16 of the arena are used on two streams}}
      spmd.launch "nn.fill" on compute() -> (%b) : () -> (memref<4xf32>)
    }
    spmd.fragment backward {
      spmd.record 0 on compute
      spmd.wait 0 on comm
      // expected-note @+1 {{the other use is here}}
      spmd.communicate all_reduce sum %b on comm over ["data"] label "b" : memref<4xf32>
    }
    spmd.fragment update {}
    return
  }
}
