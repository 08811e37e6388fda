// step() is the schedule, and each fragment that has work is a function. Classes
// whose schedules differ in numbers share a text; another order gets its own.
// RUN: partita-translate --print-source %s > %t.cpp
// RUN: FileCheck %s --implicit-check-not="update()" < %t.cpp
// RUN: %check-cpp %t.cpp

// CHECK:      std::int64_t trips, microBatch, stride;
// CHECK:      {500, 1000, 64},
// CHECK:      {0, 0, 128},
// CHECK:      class OrdersTraining0
// CHECK:      void step() override {
// CHECK-NEXT:   for (std::int64_t i = 0; i < s.trips; ++i) {
// CHECK-NEXT:     forward(2 * i, /*slot=*/0);
// CHECK-NEXT:     forward(2 * i + 1, /*slot=*/1);
// CHECK-NEXT:     backward(2 * i, /*slot=*/0);
// CHECK-NEXT:     backward(2 * i + 1, /*slot=*/1);
// CHECK-NEXT:   }
// CHECK-NEXT:   lastForward(s.microBatch, /*slot=*/0);
// CHECK-NEXT:   lastBackward(s.microBatch, /*slot=*/0);
// CHECK-NEXT: }
// CHECK:      void forward(std::int64_t batch, std::int64_t slot) {
// CHECK-NEXT:   rank.loadBatch(batch);
// CHECK:        float *saved = at<float>(128 + slot * s.stride);
// CHECK:      void backward(std::int64_t batch, std::int64_t slot) {
// CHECK-NEXT:   rank.selectBatch(batch);
// CHECK:        float *saved = at<float>(128 + slot * s.stride);
// CHECK-NEXT:   (compute, saved, loss, rank.microStep);
// CHECK:      class OrdersTraining1
// CHECK:      void step() override {
// CHECK-NEXT:   forward(0, /*slot=*/0);
// CHECK-NEXT:   lastForward(1, /*slot=*/1);
// CHECK-NEXT:   backward(0, /*slot=*/0);
// CHECK-NEXT:   lastBackward(1, /*slot=*/1);
// CHECK-NEXT: }
// CHECK:      p.accumulation = Accumulation{3, 3, {1000, 0, 1}, {kSplitData3}, 2002};
module attributes {dist.grid = #dist.grid<data = 3>, dist.micro_steps = #dist.micro_steps<axes = ["data"], sizes = [1, 1, 1], trips = [1000, 0, 1], last = [1, 1, 1]>, nn.model = "orders", partita.batch = 1004 : i64} {
  spmd.class @c0 ranks [0] {arena_bytes = 1024 : i64}
  spmd.class @c1 ranks [1] {arena_bytes = 1024 : i64}
  spmd.class @c2 ranks [2] {arena_bytes = 1024 : i64}
  spmd.schedule @c0 {
    spmd.repeat 500 {
      spmd.call forward batch 0
      spmd.call forward batch 1 slot 1
      spmd.call backward batch 0
      spmd.call backward batch 1 slot 1
    }
    spmd.call last forward batch 1000
    spmd.call last backward batch 1000
    spmd.call update
  }
  spmd.schedule @c1 {
    spmd.repeat 0 {
      spmd.call forward batch 0
      spmd.call forward batch 1 slot 1
      spmd.call backward batch 0
      spmd.call backward batch 1 slot 1
    }
    spmd.call last forward batch 0
    spmd.call last backward batch 0
    spmd.call update
  }
  spmd.schedule @c2 {
    spmd.call forward batch 0
    spmd.call last forward batch 1 slot 1
    spmd.call backward batch 0
    spmd.call last backward batch 1 slot 1
    spmd.call update
  }
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %x = spmd.buffer input "x" at 0 of tensor<3x3xf32> {layout = #dist.layout<[[data], []]>} : memref<1x3xf32>
    %y = spmd.buffer input "x" at 0 of tensor<3x3xf32> {layout = #dist.layout<[[data], []]>} : memref<1x3xf32>
    %loss = spmd.buffer result "loss" at 64 of tensor<f32> {layout = #dist.layout<[]>} : memref<f32>
    %saved = spmd.buffer temporary "saved" at 128 {stride = 64 : i64} : memref<f32>
    spmd.fragment forward {
      spmd.launch "nn.reduce" on compute(%x) -> (%saved) {axes = array<i64: 0, 1>, kind = #nn<kind sum>, scale = 1.0 : f64} : (memref<1x3xf32>) -> (memref<f32>) loc("sum")
    }
    spmd.fragment backward {
      spmd.launch "nn.accumulate" on compute(%saved) -> (%loss) : (memref<f32>) -> (memref<f32>) loc("loss")
    }
    spmd.fragment last forward {
      spmd.launch "nn.reduce" on compute(%y) -> (%saved) {axes = array<i64: 0, 1>, kind = #nn<kind sum>, scale = 1.0 : f64} : (memref<1x3xf32>) -> (memref<f32>) loc("sum")
    }
    spmd.fragment last backward {
      spmd.launch "nn.accumulate" on compute(%saved) -> (%loss) : (memref<f32>) -> (memref<f32>) loc("loss")
    }
    spmd.fragment update {
    }
    return
  }
  func.func @step_c1() attributes {spmd.class = @c1, spmd.phase = #spmd.phase<step>} {
    %x = spmd.buffer input "x" at 0 of tensor<3x3xf32> {layout = #dist.layout<[[data], []]>} : memref<1x3xf32>
    %y = spmd.buffer input "x" at 0 of tensor<3x3xf32> {layout = #dist.layout<[[data], []]>} : memref<1x3xf32>
    %loss = spmd.buffer result "loss" at 64 of tensor<f32> {layout = #dist.layout<[]>} : memref<f32>
    %saved = spmd.buffer temporary "saved" at 128 {stride = 128 : i64} : memref<f32>
    spmd.fragment forward {
      spmd.launch "nn.reduce" on compute(%x) -> (%saved) {axes = array<i64: 0, 1>, kind = #nn<kind sum>, scale = 1.0 : f64} : (memref<1x3xf32>) -> (memref<f32>) loc("sum")
    }
    spmd.fragment backward {
      spmd.launch "nn.accumulate" on compute(%saved) -> (%loss) : (memref<f32>) -> (memref<f32>) loc("loss")
    }
    spmd.fragment last forward {
      spmd.launch "nn.reduce" on compute(%y) -> (%saved) {axes = array<i64: 0, 1>, kind = #nn<kind sum>, scale = 1.0 : f64} : (memref<1x3xf32>) -> (memref<f32>) loc("sum")
    }
    spmd.fragment last backward {
      spmd.launch "nn.accumulate" on compute(%saved) -> (%loss) : (memref<f32>) -> (memref<f32>) loc("loss")
    }
    spmd.fragment update {
    }
    return
  }
  func.func @step_c2() attributes {spmd.class = @c2, spmd.phase = #spmd.phase<step>} {
    %x = spmd.buffer input "x" at 0 of tensor<3x3xf32> {layout = #dist.layout<[[data], []]>} : memref<1x3xf32>
    %y = spmd.buffer input "x" at 0 of tensor<3x3xf32> {layout = #dist.layout<[[data], []]>} : memref<1x3xf32>
    %loss = spmd.buffer result "loss" at 64 of tensor<f32> {layout = #dist.layout<[]>} : memref<f32>
    %saved = spmd.buffer temporary "saved" at 128 {stride = 64 : i64} : memref<f32>
    spmd.fragment forward {
      spmd.launch "nn.reduce" on compute(%x) -> (%saved) {axes = array<i64: 0, 1>, kind = #nn<kind sum>, scale = 1.0 : f64} : (memref<1x3xf32>) -> (memref<f32>) loc("sum")
    }
    spmd.fragment backward {
      spmd.launch "nn.accumulate" on compute(%saved) -> (%loss) : (memref<f32>) -> (memref<f32>) loc("loss")
    }
    spmd.fragment last forward {
      spmd.launch "nn.reduce" on compute(%y) -> (%saved) {axes = array<i64: 0, 1>, kind = #nn<kind sum>, scale = 1.0 : f64} : (memref<1x3xf32>) -> (memref<f32>) loc("sum")
    }
    spmd.fragment last backward {
      spmd.launch "nn.accumulate" on compute(%saved) -> (%loss) : (memref<f32>) -> (memref<f32>) loc("loss")
    }
    spmd.fragment update {
    }
    return
  }
}
