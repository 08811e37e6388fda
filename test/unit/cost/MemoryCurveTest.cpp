//===- MemoryCurveTest.cpp - Memory of a step that can be followed by hand ===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Simulator/MemoryCurve.h"

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/IR/MLIRContext.h"
#include "mlir/Parser/Parser.h"
#include "passes/Analysis/Cost/OpCost.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "llvm/Support/FormatVariadic.h"
#include "gtest/gtest.h"

using namespace mlir;
using namespace partita;
using namespace partita::cost;

namespace {

// 64 bytes that last. a lives in launches 0 and 1, its reshape aAgain in the
// same place in 1, b beside them in 1 and 2, c after them in a's place in 2.
constexpr char kProgram[] = R"(
module attributes {dist.grid = #dist.grid<data = 1>} {
  spmd.class @c0 ranks [0] {arena_bytes = 320 : i64, persistent_bytes = 64 : i64}
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %x = spmd.buffer input "x" at 0 of tensor<16xf32> {layout = #dist.layout<[[]]>} : memref<16xf32>
    %a = spmd.buffer temporary "a" at 64 : memref<32xf32>
    %again = spmd.buffer temporary "a again" at 64 : memref<4x8xf32>
    %b = spmd.buffer temporary "b" at 192 : memref<32xf32>
    %c = spmd.buffer temporary "c" at 64 : memref<16xf32>
    spmd.launch "nn.relu" on compute(%x) -> (%a) {} : (memref<16xf32>) -> memref<32xf32> loc("first")
    spmd.launch "nn.relu" on compute(%again) -> (%b) {} : (memref<4x8xf32>) -> memref<32xf32> loc("second")
    spmd.launch "nn.relu" on compute(%b) -> (%c) {} : (memref<32xf32>) -> memref<16xf32> loc("third")
    return
  }
}
)";

struct MemoryCurveOf : testing::Test {
  MemoryCurveOf() {
    context
        .loadDialect<func::FuncDialect, dist::DistDialect, spmd::SPMDDialect>();
    module = parseSourceString<ModuleOp>(kProgram, &context);
    SimClass program{"c0", 1, std::vector<SimAction>(3)};
    classes = {program};
    simulation.stepSeconds = 6;
    double at = 0;
    for (size_t i = 0; i < 3; ++i) {
      SimSpan span;
      span.begin = at;
      span.end = at += double(i + 1);
      span.action = i;
      simulation.spans.push_back(span);
    }
  }

  MLIRContext context;
  OwningOpRef<ModuleOp> module;
  std::vector<SimClass> classes;
  Simulation simulation;
};

TEST_F(MemoryCurveOf, StepsFollowFirstAndLastUse) {
  ASSERT_TRUE(module);
  MemoryCurve curve = memoryCurveOf(*module, classes, simulation, 0);
  EXPECT_EQ(curve.arena, 320);
  EXPECT_EQ(curve.lasting, 64);
  // Launches begin at 0, 1 and 3 s and end at 1, 3 and 6 s.
  std::vector<std::pair<double, double>> steps;
  for (const MemoryStep &step : curve.steps)
    steps.emplace_back(step.at, step.bytes);
  EXPECT_EQ(steps, (std::vector<std::pair<double, double>>{{0, 64},
                                                           {0, 64 + 128},
                                                           {1, 64 + 128 + 128},
                                                           {3, 64 + 64 + 128},
                                                           {6, 64}}));
}

TEST_F(MemoryCurveOf, ThePeakCountsAPlaceOnce) {
  ASSERT_TRUE(module);
  MemoryCurve curve = memoryCurveOf(*module, classes, simulation, 0);
  double sum = 0;
  std::vector<std::string> names;
  for (const MemoryHolder &holder : curve.atPeak) {
    names.push_back(holder.name);
    sum += holder.bytes;
  }
  EXPECT_EQ(sum, 320);
  ASSERT_EQ(names.size(), 3u);
  EXPECT_EQ(names[2], "x");
  EXPECT_EQ(curve.atPeak[2].purpose, "input");
}

/// A step with `calls`, whose forward pass saves 128 bytes for the backward
/// pass.
std::string stepWith(StringRef calls, int stride) {
  return llvm::formatv(R"(
module attributes {{dist.grid = #dist.grid<data = 1>} {{
  spmd.class @c0 ranks [0] {{arena_bytes = 320 : i64, persistent_bytes = 64 : i64}
  spmd.schedule @c0 {{
    {0}
    spmd.call update
  }
  func.func @step_c0() attributes {{spmd.class = @c0, spmd.phase = #spmd.phase<step>} {{
    %x = spmd.buffer input "x" at 0 of tensor<16xf32> {{layout = #dist.layout<[[]]>} : memref<16xf32>
    %a = spmd.buffer temporary "a" at 64 {{stride = {1} : i64} : memref<32xf32>
    spmd.fragment forward {{
      spmd.launch "nn.relu" on compute(%x) -> (%a) {{} : (memref<16xf32>) -> memref<32xf32>
    }
    spmd.fragment backward {{
      spmd.launch "nn.relu" on compute(%a) -> (%a) {{} : (memref<32xf32>) -> memref<32xf32>
    }
    spmd.fragment update {{
    }
    return
  }
}
)",
                       calls, stride);
}

TEST_F(MemoryCurveOf, TripsTakeTimeAndSlotsTakeMemory) {
  auto peakOf = [&](const std::string &text) {
    module = parseSourceString<ModuleOp>(text, &context);
    if (!module)
      return 0.0;
    classes = simulationOf(*module, nominalMachine(1, DeviceType::cuda));
    simulation = simulate(classes);
    double peak = 0;
    for (const MemoryStep &step :
         memoryCurveOf(*module, classes, simulation, 0).steps)
      peak = std::max(peak, step.bytes);
    return peak;
  };
  auto pass = [](StringRef kind, int batch, int slot = 0) {
    return llvm::formatv("spmd.call {0} batch {1} slot {2}\n", kind, batch,
                         slot)
        .str();
  };
  auto both = [&](int batch) {
    return pass("forward", batch) + pass("backward", batch);
  };
  EXPECT_EQ(peakOf(stepWith(both(0), 0)), 64 + 128);
  double once = simulation.stepSeconds;

  EXPECT_EQ(peakOf(stepWith("spmd.repeat 9 {" + both(0) +
                                "} spmd.repeat 1000 {" + both(9) + "}",
                            0)),
            64 + 128);
  EXPECT_NEAR(simulation.stepSeconds / once, 1009, 1e-6);
  EXPECT_EQ(classes.front().step.size(), 12u);

  EXPECT_EQ(peakOf(stepWith("spmd.repeat 5 {" + pass("forward", 0) +
                                pass("forward", 1, 1) + pass("backward", 0) +
                                pass("backward", 1, 1) + "}",
                            128)),
            64 + 2 * 128);
  EXPECT_NEAR(simulation.stepSeconds / once, 10, 1e-9);
}

TEST_F(MemoryCurveOf, WhatHasNoCostIsAnError) {
  module->walk([](spmd::LaunchOp launch) { launch.setKernel("nn.new"); });
  EXPECT_EQ(
      simulate(simulationOf(*module, nominalMachine(1, DeviceType::cpu))).error,
      "the kernel 'nn.new' has no cost");
  context.allowUnregisteredDialects();
  module = parseSourceString<ModuleOp>(
      "func.func @f() { %0 = \"new.op\"() : () -> tensor<2xf32> return }",
      &context);
  ScopedDiagnosticHandler quiet(&context, [](Diagnostic &) {});
  EXPECT_TRUE(failed(verifyCosts(*module)));
}

TEST_F(MemoryCurveOf, ClassesThatAreNotThereHaveNothing) {
  ASSERT_TRUE(module);
  EXPECT_TRUE(memoryCurveOf(*module, classes, simulation, 1).steps.empty());
}

} // namespace
