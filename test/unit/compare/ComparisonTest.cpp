//===- ComparisonTest.cpp - Sums that can be followed by hand -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Compare/Comparison.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/Parser/Parser.h"
#include "runtime/io/Json.h"
#include "llvm/Support/raw_ostream.h"
#include "gtest/gtest.h"
#include <nlohmann/json.hpp>

using namespace mlir;
using namespace partita;
using namespace partita::compare;

namespace {

constexpr char kModule[] = R"(
module attributes {dist.grid = #dist.grid<data = 2>} {
  spmd.class @c0 ranks [0, 1] {arena_bytes = 640 : i64,
                               persistent_bytes = 0 : i64}
  func.func @step_c0() attributes {spmd.class = @c0, spmd.phase = #spmd.phase<step>} {
    %0 = spmd.buffer bucket "b" at 0 : memref<16xf32>
    spmd.communicate "all_reduce" sum %0 on comm over ["data"]
        label "bucket 0: w" : memref<16xf32>
    return
  }
}
)";

constexpr auto kCompute = cost::SimStream::compute,
               kComm = cost::SimStream::comm;

cost::SimAction action(cost::SimAction::Kind kind, cost::SimStream stream,
                       std::string name, double seconds) {
  cost::SimAction made;
  made.kind = kind;
  made.stream = stream;
  made.name = std::move(name);
  made.seconds = seconds;
  return made;
}

/// Both ranks compute for 2 ms and 4 ms, then add up for 3 ms and wait for it.
class Comparisons : public testing::Test {
protected:
  Comparisons() {
    context
        .loadDialect<func::FuncDialect, dist::DistDialect, spmd::SPMDDialect>();
    module = parseSourceString<ModuleOp>(kModule, &context);
    cost::SimAction first =
        action(cost::SimAction::Kind::launch, kCompute, "nn.matmul", 2e-3);
    first.layer = "fc1";
    first.section = "forward";
    cost::SimAction second = first;
    second.seconds = 4e-3;
    second.layer = "fc2";
    second.basis = cost::Basis::measured;
    cost::SimAction ready =
                        action(cost::SimAction::Kind::record, kCompute, "", 0),
                    begin = action(cost::SimAction::Kind::wait, kComm, "", 0),
                    call = action(cost::SimAction::Kind::call, kComm,
                                  "bucket 0: w", 3e-3),
                    done = action(cost::SimAction::Kind::record, kComm, "", 0),
                    wait = action(cost::SimAction::Kind::wait, kCompute, "", 0);
    done.event = wait.event = 1;
    call.index = 0;
    call.bytes = 64;
    call.communicator = "data";
    cost::SimClass program;
    program.name = "c0";
    program.ranks = 2;
    program.step = {first, second, ready, begin, call, done, wait};
    classes = {program};
    trace.name = "t.json";
    trace.program = "mlp";
    trace.device = "cpu";
    trace.ranksAre = "threads";
    trace.ranks = 2;
    trace.plannedBytes = trace.arenaBytes = {640, 640};
    trace.droppedSpans = {0, 0};
    trace.spans.resize(2);
  }

  void span(TraceSpan::Kind kind, int64_t rank, int64_t step, double begin,
            double milliseconds, std::string name) {
    TraceSpan made;
    made.kind = kind;
    made.rank = rank;
    made.step = step;
    made.begin = begin / 1e3;
    made.end = (begin + milliseconds) / 1e3;
    made.name = std::move(name);
    made.onComm = kind == TraceSpan::Kind::call;
    if (kind == TraceSpan::Kind::call)
      made.call = 0;
    trace.spans[size_t(rank)].push_back(made);
  }

  /// A step of 12 ms from `begin`; rank 1 computes 2 ms longer.
  void step(int64_t number, double begin, double slower = 0) {
    for (int64_t rank : {0, 1}) {
      double more = 2 * double(rank) + slower;
      span(TraceSpan::Kind::step, rank, number, begin, 12 + slower, "step");
      span(TraceSpan::Kind::kernel, rank, number, begin + 0.5, 1, "matmul");
      span(TraceSpan::Kind::kernel, rank, number, begin + 1.5, 5 + more,
           "matmul");
      span(TraceSpan::Kind::call, rank, number, begin + 6.5 + more,
           6 - more + slower, "bucket 0: w");
      span(TraceSpan::Kind::wait, rank, number, begin + 6.5 + more,
           5 - more + slower, "wait");
    }
  }

  std::optional<Comparison> run() {
    simulation = cost::simulate(classes);
    EXPECT_EQ(simulation.error, "");
    auto found = compare::compare(*module, classes, simulation, trace);
    error = toString(found.takeError());
    return error.empty() ? std::optional(*found) : std::nullopt;
  }

  MLIRContext context;
  OwningOpRef<ModuleOp> module;
  std::vector<cost::SimClass> classes;
  cost::Simulation simulation;
  Trace trace;
  std::string error;
};

TEST_F(Comparisons, RowsAreMeansOfTheRanks) {
  ASSERT_TRUE(module);
  step(5, 0);
  std::optional<Comparison> found = run();
  ASSERT_TRUE(found) << error;
  EXPECT_NEAR(found->step.predicted, 9e-3, 1e-12);
  EXPECT_NEAR(found->step.measured, 12e-3, 1e-12);
  EXPECT_NEAR(found->step.accuracy(), 0.75, 1e-9);
  ASSERT_EQ(found->layers.size(), 2u);
  EXPECT_EQ(found->layers[0].layer, "fc1");
  EXPECT_NEAR(found->layers[0].seconds.predicted, 2e-3, 1e-12);
  EXPECT_NEAR(found->layers[0].seconds.measured, 1e-3, 1e-12);
  EXPECT_NEAR(found->layers[1].seconds.measured, 6e-3, 1e-12);
  EXPECT_NEAR(found->layers[1].seconds.residual(), -2e-3, 1e-12);
  EXPECT_NEAR(found->computing.measured, 7e-3, 1e-12);
  // Rank 0 begins its call 2 ms before rank 1: what is compared is what comes
  // after that.
  ASSERT_EQ(found->calls.size(), 1u);
  EXPECT_NEAR(found->calls[0].seconds.predicted, 3e-3, 1e-12);
  EXPECT_NEAR(found->calls[0].seconds.measured, 4e-3, 1e-12);
  EXPECT_NEAR(found->calls[0].wait.measured, 1e-3, 1e-12);
  EXPECT_NEAR(found->waiting.predicted, 3e-3, 1e-12);
  EXPECT_NEAR(found->waiting.measured, 4e-3, 1e-12);
  EXPECT_NEAR(found->other.measured, 1e-3, 1e-12);
  EXPECT_NEAR(found->other.predicted, 0, 1e-12);
}

TEST_F(Comparisons, TheMedianOfTheStepsThatAreWarm) {
  step(1, 0, 50);
  step(2, 100, 50);
  step(3, 200, 1);
  step(4, 300, 3);
  step(5, 400, 9);
  std::optional<Comparison> found = run();
  ASSERT_TRUE(found) << error;
  EXPECT_EQ(found->steps, 3);
  EXPECT_NEAR(found->step.measured, 15e-3, 1e-12);
  EXPECT_NEAR(found->fastest, 13e-3, 1e-12);
  EXPECT_NEAR(found->slowest, 21e-3, 1e-12);
  EXPECT_NEAR(found->layers[1].seconds.measured, 9e-3, 1e-12);
}

TEST_F(Comparisons, SaysWhichConstantsAreBlamed) {
  step(5, 0);
  std::optional<Comparison> found = run();
  ASSERT_TRUE(found) << error;
  ASSERT_EQ(found->blames.size(), 2u);
  EXPECT_EQ(found->blames[0].basis, cost::Basis::measured);
  EXPECT_NEAR(found->blames[0].off, 2e-3, 1e-12);
  // The first layer and the call.
  EXPECT_EQ(found->blames[1].basis, cost::Basis::preset);
  EXPECT_EQ(found->blames[1].rows, 2);
  EXPECT_NEAR(found->blames[1].off, 2e-3, 1e-12);
  EXPECT_NE(found->advice.find("partita profile -o"), std::string::npos);
  // Nothing to gain where nothing rests on presets.
  for (cost::SimAction &each : classes[0].step)
    each.basis = cost::Basis::measured;
  found = run();
  ASSERT_TRUE(found);
  EXPECT_EQ(found->advice, "");
}

TEST_F(Comparisons, MemoryIsComparedToTheByte) {
  step(5, 0);
  EXPECT_EQ(run()->memoryFault, "");
  trace.arenaBytes[1] = 704;
  EXPECT_EQ(run()->memoryFault, "the arena of rank 1 had 704 bytes, the "
                                "program said 640, expected 640");
}

TEST_F(Comparisons, RefusesWhatDoesNotFollowTheSchedule) {
  step(5, 0);
  span(TraceSpan::Kind::kernel, 1, 5, 11, 1, "conv");
  EXPECT_FALSE(run());
  EXPECT_EQ(error, "t.json: does not follow the program's schedule: rank 1, "
                   "has 3 kernels, of which the schedule has no launch for "
                   "'conv'");
  // Where spans are missing the step is left out, and none is left.
  trace.droppedSpans[0] = 4;
  EXPECT_FALSE(run());
  EXPECT_NE(error.find("use a smaller --trace-steps"), std::string::npos);
  trace.ranks = 3;
  EXPECT_FALSE(run());
  EXPECT_NE(error.find("has 3 ranks, expected the 2 of the program"),
            std::string::npos);
}

TEST_F(Comparisons, OnGpusOnlyCallsAndStepsAreTimed) {
  trace.device = "cuda";
  step(5, 0);
  std::optional<Comparison> found = run();
  ASSERT_TRUE(found) << error;
  EXPECT_FALSE(found->hasLayers);
  EXPECT_TRUE(found->layers.empty());
  EXPECT_EQ(found->calls.size(), 1u);
  std::string text;
  llvm::raw_string_ostream os(text);
  printText(*found, trace, os);
  EXPECT_NE(text.find("kernels of a GPU are not timed"), std::string::npos);
}

TEST_F(Comparisons, TablesAndTracesCanBeReadBack) {
  // Names of models may hold anything.
  for (cost::SimAction &each : classes[0].step)
    if (each.layer == "fc1")
      each.layer = "a,\"b\"\n\xff";
  step(5, 0);
  std::optional<Comparison> found = run();
  ASSERT_TRUE(found) << error;
  std::string csv, json, combined;
  {
    llvm::raw_string_ostream os(csv);
    printCsv(*found, os);
  }
  EXPECT_NE(csv.find("layer,,\"a,\"\"b\"\"\n\xff\",forward,1.00,2.000000,"
                     "1.000000,1.000000,0.0833,0.0000,preset\n"),
            std::string::npos)
      << csv;
  EXPECT_NE(csv.find("\nsum,step,,,1.00,9.000000,12.000000,-3.000000,1.0000,"
                     "0.7500,\n"),
            std::string::npos)
      << csv;
  {
    llvm::raw_string_ostream os(json);
    printJson(*found, trace, os);
  }
  EXPECT_NEAR(
      partita::jsonOrNull(json)["step"]["seconds_measured"].get<double>(),
      12e-3, 1e-12);
  {
    llvm::raw_string_ostream os(combined);
    printCombinedTrace(*module, classes, simulation, trace, os);
  }
  const partita::Json lanes = partita::jsonOrNull(combined);
  // Measured and simulated, the launch has the same name on the same lane.
  std::vector<std::pair<std::string, double>> matmuls;
  for (const partita::Json &event : lanes.at("traceEvents"))
    if (event.at("name") == "nn.matmul" && event.at("pid") < 2)
      matmuls.emplace_back(event.at("cat").get<std::string>(),
                           event.at("dur").get<double>());
  ASSERT_EQ(matmuls.size(), 4u);
  EXPECT_EQ(matmuls[0].first, "measured");
  EXPECT_NEAR(matmuls[0].second, 1000, 1e-6);
  EXPECT_EQ(matmuls[2].first, "simulated");
  EXPECT_NEAR(matmuls[2].second, 2000, 1e-6);
}

} // namespace
