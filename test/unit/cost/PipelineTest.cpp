//===- PipelineTest.cpp - Pipelines that can be followed by hand ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/AsmParser/AsmParser.h"
#include "mlir/Parser/Parser.h"
#include "passes/Analysis/Simulator/MemoryCurve.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "passes/Analysis/Simulator/RankPlaces.h"
#include "passes/Analysis/Simulator/Waiting.h"
#include "passes/Analysis/Simulator/WhatIf.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "gtest/gtest.h"

using namespace mlir;
using namespace partita;
using namespace partita::cost;
using llvm::formatv;

namespace {

/// Equal stages under 1F1B, on devices where a forward pass takes 1 s and a
/// backward pass 2 s. Channel 2 s carries activations from stage s to the next
/// one, and channel 2 s + 1 their gradients back.
struct SimulatedPipeline : testing::Test {
  static constexpr int kBytes = 4096;
  static constexpr double kClose = 1e-6;

  SimulatedPipeline() {
    context
        .loadDialect<func::FuncDialect, dist::DistDialect, spmd::SPMDDialect>();
    // A launch reads and writes kBytes at two thirds of the bandwidth.
    DeviceGroup &group = machine.groups.emplace_back();
    group.kind = {"device", 1e9, 1e18, 3 * kBytes, ""};
    group.nodes = 4;
    machine.inside = {"inside", {0, 1e-15}, ""};
    machine.between = {"between", {0, 1e-15}, "", Sharing::node};
  }

  void setMessageSeconds(double seconds) {
    machine.between.cost.beta = seconds / kBytes;
  }

  static std::string listOf(int begin, int end) {
    std::string text;
    for (int i = begin; i < end; ++i)
      text += (i > begin ? ", " : "") + std::to_string(i);
    return text;
  }

  std::string ranksOf(int stage) const {
    return listOf(stage * width, (stage + 1) * width);
  }

  /// A send shares its transfer with the receive from the same neighbour.
  std::string scheduleOf(int stage) const {
    std::string text;
    auto call = [&](const char *kind, int batch) {
      text +=
          formatv("spmd.call {0} stage {1} batch {2}\n", kind, stage, batch);
    };
    auto transfer = [&](int neighbour, int sent, int received) {
      int pair = 2 * std::min(stage, neighbour);
      std::vector<std::string> messages;
      if (sent >= 0)
        messages.push_back(
            formatv("send {0} batch {1}", pair + (neighbour < stage), sent));
      if (received >= 0)
        messages.push_back(formatv("receive {0} batch {1}",
                                   pair + (neighbour > stage), received));
      if (neighbour >= 0 && neighbour < stages)
        text += "spmd.transfer " + llvm::join(messages, ", ") + "\n";
    };
    int warmup = std::min(stages - 1 - stage, batches);
    for (int i = 0; i < warmup; ++i) {
      transfer(stage - 1, -1, i);
      call("forward", i);
      transfer(stage + 1, i, -1);
    }
    if (warmup < batches)
      transfer(stage - 1, -1, warmup);
    for (int i = 0; i < batches; ++i) {
      int ahead = i + warmup < batches ? i + warmup : -1;
      if (ahead >= 0)
        call("forward", ahead);
      transfer(stage + 1, ahead, i);
      call("backward", i);
      transfer(stage - 1, i,
               ahead >= 0 && ahead + 1 < batches ? ahead + 1 : -1);
    }
    return text + "spmd.call update\n";
  }

  std::string stepOf(int stage) const {
    std::string buffers;
    std::array<std::string, 2> awaits;
    auto mailbox = [&](int channel, int neighbour) {
      if (neighbour < 0 || neighbour == stages)
        return;
      buffers += formatv(
          "%m{0} = spmd.buffer mailbox \"m\" at {1} {{channel = {0}, depth = "
          "2, stride = 4096, peers = array<i64: {2}>} : memref<1024xf32>\n",
          channel, (stages + 1 + 2 * (channel % 4)) * kBytes,
          ranksOf(neighbour));
      awaits[channel % 2] += formatv("spmd.await {0}\n", channel);
    };
    for (int back : {0, 1}) {
      mailbox(2 * stage - 2 + back, stage - 1);
      mailbox(2 * stage + back, stage + 1);
    }
    auto launch = [](const char *from, const char *to) {
      return formatv("spmd.launch \"nn.relu\" on compute({0}) -> ({1}) {{} : "
                     "(memref<1024xf32>) -> memref<1024xf32>\n",
                     from, to)
          .str();
    };
    return formatv(R"({0}
      %t = spmd.buffer temporary "t" at 0 : memref<1024xf32>
      %saved = spmd.buffer temporary "saved" at 4096 {{depth = {1}, stride = 4096} : memref<1024xf32>
      spmd.fragment forward stage {2} {{ {3} }
      spmd.fragment backward stage {2} {{ {4} }
      spmd.fragment update {{ spmd.await }
      return)",
                   buffers, stages - stage, stage,
                   awaits[0] + launch("%t", "%saved"),
                   awaits[1] + launch("%saved", "%t") + launch("%t", "%t"));
  }

  void run(StringRef attributes = "", double jitter = 0) {
    std::string text = formatv(
        "module attributes {{dist.grid = #dist.grid<pipe = {0}, data = {1}>, "
        "dist.pipeline = #dist.pipeline<placement = [{2}], order = "
        "one_f_one_b>{3}} {{",
        stages, width, listOf(0, stages), attributes);
    for (int stage = 0; stage < stages; ++stage)
      text += formatv(R"(
        spmd.class @c{0} ranks [{1}] {{arena_bytes = 65536 : i64, persistent_bytes = 0 : i64}
        spmd.schedule @c{0} {{ {2} }
        func.func @step_c{0}() attributes {{spmd.class = @c{0}, spmd.phase = #spmd.phase<step>} {{ {3} })",
                      stage, ranksOf(stage), scheduleOf(stage), stepOf(stage));
    module = parseSourceString<ModuleOp>(text + "}", &context);
    ASSERT_TRUE(module) << text;
    classes = simulationOf(*module, machine, jitter);
    found = simulate(classes);
    ASSERT_EQ(found.error, "");
  }

  int stages = 2, batches = 2, width = 1;
  Machine machine;
  MLIRContext context;
  OwningOpRef<ModuleOp> module;
  std::vector<SimClass> classes;
  Simulation found;
};

TEST_F(SimulatedPipeline, EqualStagesHaveTheKnownBubble) {
  for (auto [p, m] : {std::pair(2, 1), {2, 5}, {4, 2}, {4, 8}}) {
    stages = p;
    batches = m;
    ASSERT_NO_FATAL_FAILURE(run());
    EXPECT_NEAR(found.stepSeconds, (m + p - 1) * 3, kClose);
    for (double share : found.utilisation)
      EXPECT_NEAR(share, double(m) / (m + p - 1), kClose);
    EXPECT_EQ(found.fragments.size(), size_t(2 * m * p));
  }
}

// With messages of 1 s, where the two from 5 to 6 s cross:
//   stage 0  F0 0-1  F1 1-2                  B0 6-8          B1 10-12
//   stage 1          F0 2-3  B0 3-5  F1 6-7  B1 7-9
TEST_F(SimulatedPipeline, BothDirectionsOfALinkOverlap) {
  setMessageSeconds(1);
  ASSERT_NO_FATAL_FAILURE(run());
  EXPECT_NEAR(found.stepSeconds, 12, kClose);
  std::string calls, messages;
  for (const SimFragment &call : found.fragments)
    calls += formatv("{0}{1} {2:F0}-{3:F0} ", call.kind[0], call.microBatch,
                     call.begin, call.end);
  EXPECT_EQ(calls, "f0 0-1 f1 1-2 b0 6-8 b1 10-12 "
                   "f0 2-3 b0 3-5 f1 6-7 b1 7-9 ");
  for (const SimMessage &message : found.messages)
    if (message.pipeRank == 0)
      messages += formatv("{0}{1} {2:F0}-{3:F0} ", message.isSend ? 's' : 'r',
                          message.microBatch, message.begin, message.end);
  EXPECT_EQ(messages, "s0 1-2 s1 5-6 r0 5-6 r1 9-10 ");
  // Stage 0 computes during its first send, and waits during the other two.
  ASSERT_EQ(found.calls.size(), 1u);
  EXPECT_EQ(found.calls[0].calls, 3);
  EXPECT_EQ(found.calls[0].bytes, 2 * kBytes);
  EXPECT_NEAR(found.calls[0].total, 3, kClose);
  EXPECT_NEAR(found.calls[0].exposed, 2, kClose);
  EXPECT_NEAR(simulate(withMore(classes, Resource::betweenLink, 2)).stepSeconds,
              10.5, kClose);
}

// Three messages follow each other on the critical path of 9 s.
TEST_F(SimulatedPipeline, AMessageHasALatency) {
  machine.between.cost.alpha = 0.25;
  ASSERT_NO_FATAL_FAILURE(run());
  EXPECT_NEAR(found.stepSeconds, 9 + 3 * 0.25, kClose);
}

TEST_F(SimulatedPipeline, SendersShareThePortOfTheirNode) {
  width = machine.groups[0].devices = 2;
  setMessageSeconds(1);
  ASSERT_NO_FATAL_FAILURE(run());
  EXPECT_NEAR(found.stepSeconds, 9 + 3 * 2, kClose);
  machine.between.sharing = Sharing::device;
  ASSERT_NO_FATAL_FAILURE(run());
  EXPECT_NEAR(found.stepSeconds, 9 + 3 * 1, kClose);
}

TEST_F(SimulatedPipeline, TheOrderOfDevicesDecidesTheLinks) {
  width = machine.groups[0].devices = 2;
  setMessageSeconds(1);
  ASSERT_NO_FATAL_FAILURE(run(", dist.devices = array<i64: 6, 2, 7, 3>"));
  EXPECT_NEAR(found.stepSeconds, 9, kClose);
  Machine selected = selectDevices(machine, {6, 2, 7, 3});
  EXPECT_EQ(selected.nodes(), 2);
  EXPECT_EQ(selected.devices(), 4);
}

// Only ranks 1 and 3 are on different nodes, so rank 1 has the port to itself.
TEST_F(SimulatedPipeline, RanksOfAClassMayHaveDifferentLinks) {
  width = 2;
  machine.groups[0].devices = 3;
  setMessageSeconds(1);
  ASSERT_NO_FATAL_FAILURE(run());
  EXPECT_EQ(classes[0].cohorts.size(), 2u);
  EXPECT_NEAR(found.stepSeconds, 9 + 3 * 1, kClose);
}

// On a device of half the speed, the last stage computes without a pause.
TEST_F(SimulatedPipeline, ASlowStageSetsThePace) {
  machine.groups.push_back(machine.groups[0]);
  machine.groups[0].kind.bandwidth /= 2;
  batches = 8;
  ASSERT_NO_FATAL_FAILURE(run(", dist.devices = array<i64: 4, 0>"));
  EXPECT_NEAR(found.stepSeconds, 1 + 8 * 6 + 2, kClose);
  WaitingCause cause = causeOfWaiting(classes, found);
  EXPECT_EQ(cause.busiestClass, 1u);
  EXPECT_NEAR(cause.bubbles, 3.0 / 51, kClose);
  EXPECT_NEAR(cause.imbalance, 12.0 / 51, kClose);
  EXPECT_NEAR(waitingShareOf(classes, found), 15.0 / 51, kClose);
}

TEST_F(SimulatedPipeline, ASlowLinkIsTheCauseOfWaiting) {
  setMessageSeconds(7);
  ASSERT_NO_FATAL_FAILURE(run());
  WaitingCause cause = causeOfWaiting(classes, found);
  EXPECT_NEAR(cause.communication, 21.0 / 30, kClose);
  EXPECT_NEAR(cause.bubbles, 3.0 / 30, kClose);
  EXPECT_EQ(cause.traffic, SimTraffic::stages);
  EXPECT_TRUE(cause.isBetweenNodes);
  EXPECT_FALSE(cause.isLatency);
}

TEST_F(SimulatedPipeline, JitterLengthensTheStep) {
  batches = 8;
  ASSERT_NO_FATAL_FAILURE(run("", /*jitter=*/0.1));
  EXPECT_GT(found.stepSeconds, 27.5);
  EXPECT_NEAR(found.utilisation[0] * found.stepSeconds, 24, kClose);
}

TEST_F(SimulatedPipeline, LaunchesOfAFragmentAreListedOnce) {
  batches = 100;
  ASSERT_NO_FATAL_FAILURE(run());
  EXPECT_EQ(llvm::count_if(classes[0].step,
                           [](const SimAction &action) {
                             return action.kind == SimAction::Kind::launch;
                           }),
            3);
  int64_t launches = 0;
  double seconds = 0;
  for (const SimLayer &layer : found.layersOf(0)) {
    if (layer.layer == "(runtime)")
      continue;
    launches += layer.launches;
    seconds += layer.compute;
  }
  EXPECT_EQ(launches, 300);
  EXPECT_NEAR(seconds, 300, kClose);
}

TEST_F(SimulatedPipeline, EarlierStagesSaveMoreMicroBatches) {
  stages = 4;
  batches = 8;
  ASSERT_NO_FATAL_FAILURE(run());
  for (int stage = 0; stage < stages; ++stage) {
    MemoryCurve curve = memoryCurveOf(*module, classes, found, size_t(stage));
    EXPECT_EQ(llvm::count_if(curve.atPeak,
                             [](const MemoryHolder &holder) {
                               return holder.name == "saved";
                             }),
              stages - stage);
  }
}

TEST_F(SimulatedPipeline, AMessageWithoutItsOtherEndIsAnError) {
  ASSERT_NO_FATAL_FAILURE(run());
  classes.pop_back();
  EXPECT_EQ(simulate(classes).error,
            "class c0 waits for others in 'send 0', which they do not issue");
}

TEST_F(SimulatedPipeline, GroupsOfARaggedGridDifferInSize) {
  auto grid = cast<dist::GridAttr>(parseAttribute(
      "#dist.grid<pipe = 2, data = 2 on [0], model = 2>", &context));
  Builder builder(&context);
  EXPECT_EQ(groupsOver(grid, builder.getStrArrayAttr({"data"})),
            (RankGroups{{0, 2}, {1, 3}, {4}, {5}}));
  EXPECT_EQ(groupsOver(grid, builder.getStrArrayAttr({"pipe", "data"})),
            (RankGroups{{0, 2, 4}, {1, 3, 5}}));
}

} // namespace
