// RUN: partita-opt %s -split-input-file -verify-diagnostics -partita-place-transfers > %t
// RUN: FileCheck --input-file %t %s
// Transfers that a schedule has are placed anew.
// RUN: partita-opt %t -split-input-file -partita-place-transfers | FileCheck %s

// CHECK-LABEL: spmd.schedule @c0
// CHECK-NEXT: spmd.call forward batch 0
// CHECK-NEXT: spmd.transfer send 0 batch 0
// CHECK-NEXT: spmd.transfer receive 1 batch 0
// CHECK-NEXT: spmd.call backward batch 0
// CHECK-NEXT: spmd.call update
// CHECK-LABEL: spmd.schedule @c1
// CHECK-NEXT: spmd.transfer receive 0 batch 0
// CHECK-NEXT: spmd.call forward stage 1 batch 0
// CHECK-NEXT: spmd.call backward stage 1 batch 0
// CHECK-NEXT: spmd.transfer send 1 batch 0
// CHECK-NEXT: spmd.call update
module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>} {
  spmd.class @c0 ranks [0]
  spmd.class @c1 ranks [1]
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call backward batch 0
    spmd.call update
  }
  spmd.schedule @c1 {
    spmd.call forward stage 1 batch 0
    spmd.call backward stage 1 batch 0
    spmd.call update
  }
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

// An edited order is kept: here a micro-batch ends before the next begins. The
// last one has channels of its own.
// CHECK-LABEL: spmd.schedule @c0
// CHECK-NEXT: spmd.repeat 3 {
// CHECK-NEXT:   spmd.call forward batch 0
// CHECK-NEXT:   spmd.transfer send 0 batch 0
// CHECK-NEXT:   spmd.transfer receive 1 batch 0
// CHECK-NEXT:   spmd.call backward batch 0
// CHECK-NEXT: }
// CHECK-NEXT: spmd.call last forward batch 3
// CHECK-NEXT: spmd.transfer send 2 batch 3
// CHECK: receive 3 batch 3
// CHECK: spmd.call update
module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.micro_steps = #dist.micro_steps<axes = [], sizes = [1], trips = [3], last = [1]>,
    dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>} {
  spmd.class @c0 ranks [0]
  spmd.class @c1 ranks [1]
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call backward batch 0
    spmd.call forward batch 1
    spmd.call backward batch 1
    spmd.call forward batch 2
    spmd.call backward batch 2
    spmd.call last forward batch 3
    spmd.call last backward batch 3
    spmd.call update
  }
  spmd.schedule @c1 {
    spmd.call forward stage 1 batch 0
    spmd.call backward stage 1 batch 0
    spmd.call forward stage 1 batch 1
    spmd.call backward stage 1 batch 1
    spmd.call forward stage 1 batch 2
    spmd.call backward stage 1 batch 2
    spmd.call last forward stage 1 batch 3
    spmd.call last backward stage 1 batch 3
    spmd.call update
  }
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
    dist.micro_steps = #dist.micro_steps<axes = [], sizes = [1], trips = [1], last = [1]>,
    dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>} {
  spmd.class @c0 ranks [0]
  spmd.class @c1 ranks [1]
  // expected-error @+2 {{the pipeline ranks wait for each other}}
  // expected-note @+1 {{pipeline rank 0 stands at 'backward stage 0 batch 0', and waits for 'backward stage 1 batch 0' of pipeline rank 1}}
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call backward batch 0
    spmd.call last forward batch 1
    spmd.call last backward batch 1
    spmd.call update
  }
  // expected-note @+1 {{pipeline rank 1 stands at 'forward stage 1 batch 1', and waits for 'forward stage 0 batch 1' of pipeline rank 0}}
  spmd.schedule @c1 {
    spmd.call forward stage 1 batch 0
    spmd.call last forward stage 1 batch 1
    spmd.call backward stage 1 batch 0
    spmd.call last backward stage 1 batch 1
    spmd.call update
  }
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
  // expected-error @+1 {{must have weights calls exactly if the order is zero_bubble}}
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.call backward batch 0
    spmd.call weights batch 0
    spmd.call update
  }
  spmd.schedule @c1 {
    spmd.call forward stage 1 batch 0
    spmd.call backward stage 1 batch 0
    spmd.call update
  }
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

module attributes {dist.grid = #dist.grid<pipe = 2>,
    dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>} {
  // expected-error @+1 {{has no schedule; run partita-order-calls first}}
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
