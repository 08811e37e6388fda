//===- PlanRequestTest.cpp - Flags over plan files ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Request/PlanRequest.h"
#include "passes/Plan/Request/PlanWriter.h"
#include "llvm/Support/FormatVariadic.h"
#include "gtest/gtest.h"

using namespace partita;
using namespace partita::plan;

namespace {

PlanRequest withPlan() {
  PlanRequest options;
  options.planText = R"({"version": 1, "grid": {"data": 4}, "bucket_bytes": 64,
    "micro_batch": [2], "zero": 2, "zero_group": 2, "mix_every": 3,
    "state_shares": [1, 1, 2, 2], "gossip": "ring", "recompute": ["a"],
    "devices": [0, 1, 2, 5],
    "parameters": {"w": {"sync": "zero3"}, "b": {"sync": "parameter_server"}}})";
  return options;
}

TEST(PlanRequest, WithoutFlagsThePlanStands) {
  PlanRequest options = withPlan();
  ASSERT_TRUE(options.givenPlan());
  EXPECT_EQ(planAsJson(options.merged()), planAsJson(*options.givenPlan()));
}

TEST(PlanRequest, EveryFlagWins) {
  PlanRequest options = withPlan();
  options.servers = 1;
  options.bucketBytes = 128;
  options.microBatch = {3};
  options.zero = 1;
  options.zeroGroup = 4;
  options.stateShares = {4, 3, 2, 1};
  ASSERT_FALSE(options.addSync("gossip:exp"));
  options.mixEvery = 5;
  options.recompute = {"b"};
  options.devices = {1, 2, 3, 4};
  EXPECT_EQ(describeSettings(options.merged()), describeSettings(options));
  EXPECT_TRUE(options.syncs.empty());
}

TEST(PlanRequest, AStageReplacesTheMethodsOfThePlan) {
  PlanRequest options = withPlan();
  options.zero = 0;
  Plan plan = options.merged();
  EXPECT_EQ(syncText(*plan.parameters[0].sync), "all_reduce");
  EXPECT_EQ(syncText(*plan.parameters[1].sync), "parameter_server");
  options.zero = 1;
  for (const PlanParameter &parameter : options.merged().parameters)
    EXPECT_FALSE(parameter.sync) << parameter.name;
}

TEST(PlanRequest, AutoLeavesRecomputationToThePlan) {
  PlanRequest options = withPlan();
  options.recompute = {"auto"};
  EXPECT_EQ(options.merged().recompute, std::vector<std::string>{"a"});
}

/// Returns "placement / widths / ranks of the grid / all ranks", or the error.
std::string arranged(int64_t ranks, const char *grid, const char *stages,
                     const char *placement = nullptr,
                     std::vector<int64_t> widths = {}) {
  PlanRequest options;
  options.ranks = ranks;
  options.grid = grid;
  options.pipeline.setStages(stages);
  if (placement)
    options.pipeline.setPlacement(placement);
  options.pipeline.widths = std::move(widths);
  llvm::Expected<Arrangement> made = options.arrange(options.merged());
  if (!made)
    return toString(made.takeError());
  return llvm::formatv("{0:$[]} / {1:$[]} / {2} / {3}",
                       llvm::iterator_range(made->pipeline.placement),
                       llvm::iterator_range(made->pipeline.widths),
                       made->gridRanks, made->ranks);
}

TEST(PlanRequest, RanksAreDividedAmongStages) {
  EXPECT_EQ(arranged(0, "", "3"), "012 /  / 1 / 3");
  EXPECT_EQ(arranged(3, "", "2"), "01 / 21 / 2 / 3");
  EXPECT_EQ(arranged(2, "", "5"), "01010 /  / 1 / 2");
  EXPECT_EQ(arranged(6, "batch", "2"), "01 /  / 3 / 6");
  EXPECT_EQ(arranged(0, "2x2", "2"), "01 /  / 4 / 8");
  EXPECT_EQ(arranged(8, "2x2", "4"), "0101 /  / 4 / 8");
  EXPECT_EQ(arranged(6, "data=2,model=2", "2"), "01 / 21 / 4 / 6");
  EXPECT_EQ(arranged(6, "", "6", "v"), "012210 /  / 2 / 6");
  EXPECT_EQ(arranged(2, "", "6", "v"), "011001 /  / 1 / 2");
  EXPECT_EQ(arranged(0, "", "4", "interleaved"), "0101 /  / 1 / 2");
  EXPECT_EQ(arranged(3, "", "4", "ends"), "0120 /  / 1 / 3");
  EXPECT_EQ(arranged(0, "", "auto", "1,0,1", {1, 3}), "101 / 13 / 3 / 4");
  EXPECT_EQ(arranged(4, "", "off"), " /  / 4 / 4");
}

TEST(PlanRequest, OtherStagesReplaceTheCutsOfThePlan) {
  PlanRequest options;
  options.planText = R"({"version": 1, "first_layers": ["b", "c"],
    "pipeline_placement": [0, 1, 0], "pipeline_schedule": "gpipe",
    "devices": [1, 0]})";
  EXPECT_EQ(planAsJson(options.merged()), planAsJson(*options.givenPlan()));
  options.pipeline.stages = 3;
  EXPECT_EQ(options.merged().pipeline.firstLayers.size(), 2u);
  EXPECT_EQ(options.merged().devices.size(), 2u);
  options.pipeline.stages = 4;
  Plan plan = options.merged();
  EXPECT_TRUE(plan.pipeline.firstLayers.empty() && plan.devices.empty());
  EXPECT_EQ(plan.pipeline.numPipeRanks(), 4);
  EXPECT_EQ(plan.pipeline.order, dist::PipelineOrder::gpipe);
}

} // namespace
