//===- CacheModelTest.cpp - Distances that can be counted by hand ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/CacheModel.h"
#include "Outcome.h"

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/IR/MLIRContext.h"
#include "mlir/Parser/Parser.h"
#include "passes/Analysis/Calibration/Curves.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "gtest/gtest.h"
#include <cmath>

using namespace mlir;
using namespace partita;
using namespace partita::cost;

namespace {

using Uses = std::vector<std::pair<double, double>>;

Uses touch(ReuseStack &stack, int64_t begin, int64_t end) {
  Uses uses;
  stack.touch(begin, end, [&](double bytes, double distance) {
    uses.emplace_back(bytes, distance);
  });
  return uses;
}

TEST(ReuseStack, CountsWhatWasUsedSince) {
  ReuseStack stack(1000);
  EXPECT_EQ(touch(stack, 0, 100), (Uses{{100, HUGE_VAL}}));
  EXPECT_EQ(touch(stack, 100, 130), (Uses{{30, HUGE_VAL}}));
  EXPECT_EQ(touch(stack, 0, 100), (Uses{{100, 30}}));
  // Used again at once.
  EXPECT_EQ(touch(stack, 0, 100), (Uses{{100, 0}}));
  EXPECT_EQ(touch(stack, 100, 130), (Uses{{30, 100}}));
}

TEST(ReuseStack, KnowsPartsOfBuffers) {
  ReuseStack stack(1000);
  touch(stack, 0, 100);
  touch(stack, 200, 250);
  // The middle of the first: its ends stay where they were.
  EXPECT_EQ(touch(stack, 40, 60), (Uses{{20, 50}}));
  EXPECT_EQ(touch(stack, 0, 40), (Uses{{40, 70 + 40}}));
  // Two segments, and 10 bytes that were never used.
  EXPECT_EQ(touch(stack, 55, 110),
            (Uses{{5, 40}, {40, 40 + 15 + 50}, {10, HUGE_VAL}}));
}

TEST(ReuseStack, ForgetsWhatIsFarAway) {
  ReuseStack stack(50);
  touch(stack, 0, 10);
  touch(stack, 100, 200);
  touch(stack, 300, 301);
  EXPECT_EQ(touch(stack, 0, 10), (Uses{{10, HUGE_VAL}}));
}

TEST(StreamCurve, IsALineInLogarithmsThatNeverFalls) {
  StreamCurve curve;
  EXPECT_TRUE(curve.empty());
  EXPECT_EQ(curve.at(5), 0);
  curve.add(400, 5);
  curve.add(100, 1);
  EXPECT_EQ(curve.at(10), 1);
  EXPECT_DOUBLE_EQ(curve.at(200), 3);
  EXPECT_EQ(curve.at(HUGE_VAL), 5);
  EXPECT_EQ(curve.farthest(), 400);
  // Disturbed: 200 bytes cannot take longer than 400.
  curve.add(200, 7);
  EXPECT_EQ(curve.at(200), 5);
  curve.add(800, 3);
  EXPECT_EQ(curve.at(200), 3);
  EXPECT_EQ(curve.at(400), 3);
  EXPECT_EQ(curve.at(100), 1);
}

// Buffers of 2 MiB. Until a step comes to one of them again it has used the
// other three, but for the last launch, which works where the one before has.
constexpr char kProgram[] = R"(
module attributes {dist.grid = #dist.grid<data = 1>} {
  spmd.class @c0 ranks [0] {arena_bytes = 8388608 : i64, persistent_bytes = 0 : i64}
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %x = spmd.buffer temporary "x" at 0 : memref<524288xf32>
    %y = spmd.buffer temporary "y" at 2097152 : memref<524288xf32>
    %z = spmd.buffer temporary "z" at 4194304 : memref<524288xf32>
    %w = spmd.buffer temporary "w" at 6291456 : memref<524288xf32>
    spmd.launch "copy" on compute(%x) -> (%y) {} : (memref<524288xf32>) -> memref<524288xf32>
    spmd.launch "copy" on compute(%z) -> (%w) {} : (memref<524288xf32>) -> memref<524288xf32>
    spmd.launch "copy" on compute(%w) -> (%w) {} : (memref<524288xf32>) -> memref<524288xf32>
    return
  }
}
)";

// A copy takes 5 s. 1024 bytes take 1 ms more where 6 MiB were used since than
// where 4 MiB were, as when the copy was measured.
constexpr char kCalibration[] = R"({"calibration": 1,
"fingerprint": {"processor": "abacus", "cores": 1, "memory_bytes": 16e9,
                "libraries": "", "runtime": "1"},
"date": "2024-02-28T23:00:00Z",
"launches": [
 {"kernel": "copy", "inputs": ["524288"], "outputs": ["524288"],
  "threads": 1, "busy": 1, "seconds": 5, "spread": 0, "times": 1},
 {"kernel": "stream", "inputs": ["128"], "outputs": ["128"],
  "params": {"among": [4194304]},
  "threads": 1, "busy": 1, "seconds": 2e-3, "spread": 0, "times": 1},
 {"kernel": "stream", "inputs": ["128"], "outputs": ["128"],
  "params": {"among": [6291456]},
  "threads": 1, "busy": 1, "seconds": 3e-3, "spread": 0, "times": 1}],
"calls": []})";

TEST(ProgramCost, AddsTheTimeOfBytesThatHaveLeftTheCaches) {
  std::string error;
  std::optional<Calibration> calibration =
      take(readCalibration(kCalibration, "host.json"), error);
  ASSERT_TRUE(calibration) << error;
  Machine machine;
  DeviceGroup &group = machine.groups.emplace_back();
  group.cores = 1;
  group.kind.curves = std::make_shared<const DeviceCurves>(*calibration);

  MLIRContext context;
  context
      .loadDialect<func::FuncDialect, dist::DistDialect, spmd::SPMDDialect>();
  OwningOpRef<ModuleOp> module =
      parseSourceString<ModuleOp>(kProgram, &context);
  ASSERT_TRUE(module);
  std::vector<SimClass> classes = simulationOf(*module, machine);
  ASSERT_EQ(classes.size(), 1u);
  ASSERT_EQ(classes[0].step.size(), 3u);
  // Two buffers of 2048 times 1024 bytes.
  constexpr double kMore = 2 * 2048 * 1e-3;
  EXPECT_DOUBLE_EQ(classes[0].step[0].seconds, 5 + kMore);
  EXPECT_DOUBLE_EQ(classes[0].step[1].seconds, 5 + kMore);
  EXPECT_DOUBLE_EQ(classes[0].step[2].seconds, 5);
}

} // namespace
