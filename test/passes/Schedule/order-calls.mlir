// RUN: partita-opt %s -split-input-file -verify-diagnostics -partita-order-calls | FileCheck %s

// CHECK-LABEL: spmd.schedule @c0
// CHECK-NEXT: spmd.call forward batch 0
// CHECK-NEXT: spmd.call backward batch 0
// CHECK-NEXT: spmd.call update
// CHECK-LABEL: spmd.schedule @c1
// CHECK-NEXT: spmd.call forward stage 1 batch 0
// CHECK-NEXT: spmd.call backward stage 1 batch 0
// CHECK-NEXT: spmd.call update
module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>} {
  spmd.class @c0 ranks [0]
  spmd.class @c1 ranks [1]
  func.func @step_c0(%x: tensor<8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward
    spmd.send %x on 0 to 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin backward
    %dx = spmd.receive on 1 from 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin update
    return
  }
  func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward stage 1
    %x = spmd.receive on 0 from 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin backward stage 1
    spmd.send %x on 1 to 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin update
    return
  }
}

// -----

// The first stage runs one forward pass ahead, and the steady state is a loop.
// CHECK-LABEL: spmd.schedule @c0
// CHECK-NEXT: spmd.call forward batch 0
// CHECK-NEXT: spmd.repeat 98 {
// CHECK-NEXT:   spmd.call forward batch 1
// CHECK-NEXT:   spmd.call backward batch 0
// CHECK-NEXT: }
// CHECK-NEXT: spmd.call last forward batch 99
// CHECK-NEXT: spmd.call backward batch 98
// CHECK-NEXT: spmd.call last backward batch 99
// CHECK-NEXT: spmd.call update
// CHECK-LABEL: spmd.schedule @c1
// CHECK-NEXT: spmd.repeat 99 {
// CHECK-NEXT:   spmd.call forward stage 1 batch 0
// CHECK-NEXT:   spmd.call backward stage 1 batch 0
// CHECK-NEXT: }
// CHECK-NEXT: spmd.call last forward stage 1 batch 99
module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.micro_steps = #dist.micro_steps<axes = [], sizes = [1], trips = [99], last = [1]>,
    dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>} {
  spmd.class @c0 ranks [0]
  spmd.class @c1 ranks [1]
  func.func @accumulate_c0(%x: tensor<8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<accumulate>} {
    spmd.begin forward
    spmd.send %x on 0 to 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin backward
    %dx = spmd.receive on 1 from 1 {peers = array<i64: 1>} : tensor<8xf32>
    return
  }
  func.func @accumulate_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<accumulate>} {
    spmd.begin forward stage 1
    %x = spmd.receive on 0 from 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin backward stage 1
    spmd.send %x on 1 to 0 {peers = array<i64: 0>} : tensor<8xf32>
    return
  }
  func.func @step_c0(%x: tensor<8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward
    spmd.send %x on 2 to 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin backward
    %dx = spmd.receive on 3 from 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin update
    %loss = spmd.receive on 4 from 1 for result {peers = array<i64: 1>} : tensor<8xf32>
    return
  }
  func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward stage 1
    %x = spmd.receive on 2 from 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin backward stage 1
    spmd.send %x on 3 to 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.send %x on 4 to 0 for result {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin update
    return
  }
}

// -----

// A run of calls of one kind is a loop too.
// CHECK-LABEL: spmd.schedule @c0
// CHECK-NEXT: spmd.repeat 99 {
// CHECK-NEXT:   spmd.call forward batch 0
// CHECK-NEXT: }
// CHECK-NEXT: spmd.call last forward batch 99
// CHECK-NEXT: spmd.repeat 99 {
// CHECK-NEXT:   spmd.call backward batch 0
// CHECK-NEXT: }
module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.micro_steps = #dist.micro_steps<axes = [], sizes = [1], trips = [99], last = [1]>,
    dist.pipeline = #dist.pipeline<placement = [0, 1], order = gpipe>} {
  spmd.class @c0 ranks [0]
  spmd.class @c1 ranks [1]
  func.func @accumulate_c0(%x: tensor<8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<accumulate>} {
    spmd.begin forward
    spmd.send %x on 0 to 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin backward
    %dx = spmd.receive on 1 from 1 {peers = array<i64: 1>} : tensor<8xf32>
    return
  }
  func.func @accumulate_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<accumulate>} {
    spmd.begin forward stage 1
    %x = spmd.receive on 0 from 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin backward stage 1
    spmd.send %x on 1 to 0 {peers = array<i64: 0>} : tensor<8xf32>
    return
  }
  func.func @step_c0(%x: tensor<8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward
    spmd.send %x on 2 to 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin backward
    %dx = spmd.receive on 3 from 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin update
    %loss = spmd.receive on 4 from 1 for result {peers = array<i64: 1>} : tensor<8xf32>
    return
  }
  func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward stage 1
    %x = spmd.receive on 2 from 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin backward stage 1
    spmd.send %x on 3 to 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.send %x on 4 to 0 for result {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin update
    return
  }
}

// -----

// expected-error @+1 {{a step has 5000 micro-batches, and a pipeline takes at most 4096}}
module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.micro_steps = #dist.micro_steps<axes = [], sizes = [1], trips = [4999], last = [1]>,
    dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>} {
  spmd.class @c0 ranks [0]
  spmd.class @c1 ranks [1]
  func.func @accumulate_c0(%x: tensor<8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<accumulate>} {
    spmd.begin forward
    spmd.send %x on 0 to 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin backward
    %dx = spmd.receive on 1 from 1 {peers = array<i64: 1>} : tensor<8xf32>
    return
  }
  func.func @accumulate_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<accumulate>} {
    spmd.begin forward stage 1
    %x = spmd.receive on 0 from 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin backward stage 1
    spmd.send %x on 1 to 0 {peers = array<i64: 0>} : tensor<8xf32>
    return
  }
  func.func @step_c0(%x: tensor<8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward
    spmd.send %x on 2 to 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin backward
    %dx = spmd.receive on 3 from 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin update
    %loss = spmd.receive on 4 from 1 for result {peers = array<i64: 1>} : tensor<8xf32>
    return
  }
  func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward stage 1
    %x = spmd.receive on 2 from 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin backward stage 1
    spmd.send %x on 3 to 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.send %x on 4 to 0 for result {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin update
    return
  }
}

// -----

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>} {
  spmd.class @c0 ranks [0]
  spmd.class @c1 ranks [1]
  func.func @step_c0(%x: tensor<8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward
    // expected-error @+1 {{is on channel 0, on which no class receives}}
    spmd.send %x on 0 to 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin backward
    %dx = spmd.receive on 1 from 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin update
    return
  }
  func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward stage 1
    %x = spmd.receive on 2 from 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin backward stage 1
    spmd.send %x on 1 to 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin update
    return
  }
}

// -----

// expected-error @+1 {{has channels that form a cycle}}
module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>} {
  spmd.class @c0 ranks [0]
  spmd.class @c1 ranks [1]
  func.func @step_c0(%x: tensor<8xf32>) attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward
    %dx = spmd.receive on 1 from 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.send %x on 0 to 1 {peers = array<i64: 1>} : tensor<8xf32>
    spmd.begin backward
    spmd.begin update
    return
  }
  func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    spmd.begin forward stage 1
    %x = spmd.receive on 0 from 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin backward stage 1
    spmd.send %x on 1 to 0 {peers = array<i64: 0>} : tensor<8xf32>
    spmd.begin update
    return
  }
}
