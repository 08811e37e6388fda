// Each pipeline rank has a text of its own, with a function per pass and stage
// and an object per channel. All ranks make the same groups in the same order.
// RUN: partita-translate --print-source %s > %t.cpp
// RUN: FileCheck %s < %t.cpp
// RUN: %check-cpp %t.cpp

// CHECK:      //   class 0     ranks 0-2, stage 0: an arena
// CHECK:      #include "partita/pipe.h"
// CHECK:      /// Runs stage 0 of the pipeline.
// CHECK:      void step() override {
// CHECK-NEXT:   forward0(0);
// CHECK-NEXT:   pipe.transfer({forward0Out.send(0)});
// CHECK-NEXT:   for (std::int64_t i = 0; i < 2; ++i) {
// CHECK-NEXT:     forward0(i + 1);
// CHECK-NEXT:     pipe.transfer({forward0Out.send(i + 1), backward0In.receive(i)});
// CHECK-NEXT:     backward0(i);
// CHECK-NEXT:   }
// CHECK:      void forward0(std::int64_t batch) {
// CHECK-NEXT:   pipe.begin("forward", /*stage=*/0, batch);
// CHECK-NEXT:   rank.loadBatch(batch);
// CHECK-NEXT:   forward0Out.await(batch);
// CHECK:        float *h = at<float>(128 + batch % 2 * 64);
// CHECK:      void backward0(std::int64_t batch) {
// CHECK-NEXT:   pipe.begin("backward", /*stage=*/0, batch);
// CHECK-NEXT:   rank.selectBatch(batch);
// CHECK-NEXT:   backward0In.await(batch);
// CHECK:      void update() {
// CHECK-NEXT:   pipe.leaveStages();
// CHECK:        pipe.await();
// CHECK:      Communicator &dataRanks = rank.communicator({"data"});
// CHECK:      static constexpr int kPeers_0[] = {4, 3, 5};
// CHECK-NEXT: Pipe pipe{rank};
// CHECK-NEXT: SendChannel forward0Out{pipe, 0, /*stage=*/0, "h", {
// CHECK-NEXT:   {kPeers_0[rank.index], DType::f32, 1, 128, 2, 64}}};
// CHECK-NEXT: ReceiveChannel backward0In{pipe, 1, /*stage=*/0, "g", {
// CHECK-NEXT:   {rank.index + 3, DType::f32, 1, 256}}};

// CHECK:      /// Runs stage 1 of the pipeline.
// CHECK:      dataRanks.allReduce(
// CHECK:      Communicator &dataRanks = rank.communicator({"data"});
// CHECK:      {kPeers_0[rank.index - 3], DType::f32, 1, 128, 2, 64}}};
// CHECK:      {rank.index - 3, DType::f32, 1, 256}}};
module attributes {dist.grid = #dist.grid<pipe = 2, data = 3>, dist.pipeline = #dist.pipeline<placement = [0, 1], order = one_f_one_b>, dist.micro_steps = #dist.micro_steps<axes = ["data"], sizes = [1, 1, 1], trips = [3, 3, 3], last = [1, 1, 1]>, nn.model = "stages", partita.batch = 12 : i64} {
  spmd.class @c0 ranks [0, 1, 2] {arena_bytes = 1024 : i64}
  spmd.class @c1 ranks [3, 4, 5] {arena_bytes = 1024 : i64}
  spmd.schedule @c0 {
    spmd.call forward batch 0
    spmd.transfer send 0 batch 0
    spmd.repeat 2 {
      spmd.call forward batch 1
      spmd.transfer send 0 batch 1, receive 1 batch 0
      spmd.call backward batch 0
    }
    spmd.transfer receive 1 batch 2
    spmd.call backward batch 2
    spmd.call last forward batch 3
    spmd.call last backward batch 3
    spmd.call update
  }
  spmd.schedule @c1 {
    spmd.transfer receive 0 batch 0
    spmd.repeat 2 {
      spmd.call forward stage 1 batch 0
      spmd.call backward stage 1 batch 0
      spmd.transfer receive 0 batch 1, send 1 batch 0
    }
    spmd.call forward stage 1 batch 2
    spmd.call backward stage 1 batch 2
    spmd.transfer send 1 batch 2
    spmd.call last forward stage 1 batch 3
    spmd.call last backward stage 1 batch 3
    spmd.call update
  }
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %x = spmd.buffer input "x" at 0 of tensor<3x3xf32> {layout = #dist.layout<[[data], []]>} : memref<1x3xf32>
    %loss = spmd.buffer result "loss" at 64 of tensor<f32> {layout = #dist.layout<[]>} : memref<f32>
    %out = spmd.buffer mailbox "h" at 128 {channel = 0 : i64, depth = 2 : i64, peers = array<i64: 4, 3, 5>, stride = 64 : i64} : memref<1xf32>
    %in = spmd.buffer mailbox "g" at 256 {channel = 1 : i64, peers = array<i64: 3, 4, 5>} : memref<1xf32>
    %h = spmd.buffer temporary "h" at 128 {depth = 2 : i64, stride = 64 : i64} : memref<f32>
    %g = spmd.buffer temporary "g" at 256 : memref<f32>
    spmd.fragment forward {
      spmd.await 0
      spmd.launch "nn.reduce" on compute(%x) -> (%h) {axes = array<i64: 0, 1>, kind = #nn<kind sum>, scale = 1.0 : f64} : (memref<1x3xf32>) -> (memref<f32>) loc("sum")
    }
    spmd.fragment backward {
      spmd.await 1
      spmd.launch "nn.accumulate" on compute(%g) -> (%loss) : (memref<f32>) -> (memref<f32>) loc("loss")
    }
    spmd.fragment last forward {
    }
    spmd.fragment last backward {
    }
    spmd.fragment update {
      spmd.await
    }
    return
  }
  func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    %loss = spmd.buffer result "loss" at 64 of tensor<f32> {layout = #dist.layout<[]>} : memref<f32>
    %in = spmd.buffer mailbox "h" at 128 {channel = 0 : i64, depth = 2 : i64, peers = array<i64: 1, 0, 2>, stride = 64 : i64} : memref<1xf32>
    %out = spmd.buffer mailbox "g" at 256 {channel = 1 : i64, peers = array<i64: 0, 1, 2>} : memref<1xf32>
    %h = spmd.buffer temporary "h" at 128 {depth = 2 : i64, stride = 64 : i64} : memref<f32>
    %g = spmd.buffer temporary "g" at 256 : memref<f32>
    spmd.fragment forward stage 1 {
      spmd.await 0
      spmd.launch "nn.accumulate" on compute(%h) -> (%loss) : (memref<f32>) -> (memref<f32>) loc("loss")
    }
    spmd.fragment backward stage 1 {
      spmd.await 1
      spmd.launch "nn.accumulate" on compute(%loss) -> (%g) : (memref<f32>) -> (memref<f32>) loc("g")
    }
    spmd.fragment last forward stage 1 {
    }
    spmd.fragment last backward stage 1 {
    }
    spmd.fragment update {
      spmd.communicate all_reduce sum %loss on compute over ["data"] label "loss" : memref<f32>
      spmd.await
    }
    return
  }
}
