//===- PlanOptionsTest.cpp - Flags over plan files ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/PlanOptions.h"
#include "passes/Plan/PlanWriter.h"
#include "gtest/gtest.h"

using namespace partita;
using namespace partita::plan;

namespace {

PlanOptions withPlan() {
  PlanOptions options;
  options.planText = R"({"version": 1, "grid": {"data": 4}, "bucket_bytes": 64,
    "micro_batch": [2], "zero": 2, "zero_group": 2, "mix_every": 3,
    "state_shares": [1, 1, 2, 2], "gossip": "ring", "recompute": ["a"],
    "devices": [0, 1, 2, 5],
    "parameters": {"w": {"sync": "zero3"}, "b": {"sync": "parameter_server"}}})";
  return options;
}

TEST(PlanOptions, WithoutFlagsThePlanStands) {
  PlanOptions options = withPlan();
  ASSERT_TRUE(options.givenPlan());
  EXPECT_EQ(planAsJson(options.merged()), planAsJson(*options.givenPlan()));
}

TEST(PlanOptions, EveryFlagWins) {
  PlanOptions options = withPlan();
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

TEST(PlanOptions, AStageReplacesTheMethodsOfThePlan) {
  PlanOptions options = withPlan();
  options.zero = 0;
  Plan plan = options.merged();
  EXPECT_EQ(syncText(*plan.parameters[0].sync), "all_reduce");
  EXPECT_EQ(syncText(*plan.parameters[1].sync), "parameter_server");
  options.zero = 1;
  for (const PlanParameter &parameter : options.merged().parameters)
    EXPECT_FALSE(parameter.sync) << parameter.name;
}

TEST(PlanOptions, AutoLeavesRecomputationToThePlan) {
  PlanOptions options = withPlan();
  options.recompute = {"auto"};
  EXPECT_EQ(options.merged().recompute, std::vector<std::string>{"a"});
}

} // namespace
