//===- CutsTest.cpp - Cuts against brute force ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/Cuts.h"
#include "dialects/Dist/Interfaces/PipelineChoice.h"
#include "gtest/gtest.h"
#include <random>

using namespace partita;
using namespace partita::stages;
using dist::PlacementStyle;

namespace {

struct Case {
  Chain chain;
  CutProblem problem;
};

/// Layers of the given seconds, a third of them forward, and without bytes.
Case uniformCase(const std::vector<double> &seconds,
                 const std::vector<int64_t> &placement, int64_t microBatches) {
  Case made;
  made.chain.layers.resize(seconds.size());
  PipeRank rank;
  for (double each : seconds)
    rank.seconds.push_back({each / 3, each / 3, each / 3});
  made.problem.ranks.assign(*llvm::max_element(placement) + 1, rank);
  made.problem.placement = placement;
  made.problem.inFlight.assign(placement.size(), 1);
  made.problem.microBatches = microBatches;
  return made;
}

Case randomCase(std::mt19937 &random, int layers,
                const std::vector<int64_t> &placement) {
  auto draw = [&](int least, int most) {
    return double(least + int(random() % unsigned(most - least + 1)));
  };
  std::vector<double> seconds(layers);
  std::generate(seconds.begin(), seconds.end(), [&] { return draw(1, 9); });
  Case made = uniformCase(seconds, placement, int64_t(draw(1, 12)));
  CutProblem &problem = made.problem;
  for (auto [index, layer] : llvm::enumerate(made.chain.layers)) {
    layer = {"", draw(1, 9), draw(0, 9), draw(0, 20), draw(0, 9)};
    double bytes = draw(0, 20);
    made.chain.weights.push_back({bytes, bytes, 2 * bytes, {int(index)}});
  }
  made.chain.weights.push_back({30, 30, 60, {0, layers - 1}});
  made.chain.weights.push_back({5, 5, 10, {1, 2, layers - 2}});
  for (PipeRank &rank : problem.ranks) {
    double slowness = draw(1, 3);
    for (LayerSeconds &layer : rank.seconds)
      layer.forward *= slowness;
    rank.memory =
        draw(4, 16) * (60 + 6 * layers) / double(problem.ranks.size());
    rank.overlapsMessages = draw(0, 2) > 0;
    rank.stateShare = 1 / draw(1, 2);
    rank.secondsPerGradientByte = draw(0, 1) / 10;
  }
  for (auto [stage, count] : llvm::enumerate(problem.inFlight))
    count = dist::microBatchesInFlight(dist::PipelineOrder::one_f_one_b, 1,
                                       placement, int64_t(stage),
                                       problem.microBatches);
  problem.recomputes = draw(0, 3) == 0;
  problem.link = [beta = draw(0, 8) / 4](int64_t from, int64_t to) {
    return cost::AlphaBeta{0.1, beta / double(1 + (from + 2 * to) % 3)};
  };
  return made;
}

Cuts bruteForce(const Case &given, std::vector<int> first = {0}) {
  int left = int(given.problem.placement.size() - first.size());
  if (left == 0)
    return evaluateCuts(given.chain, given.problem, first);
  auto score = [](const Cuts &cuts) {
    return std::pair(std::max(cuts.fullness, 1.0), cuts.seconds);
  };
  Cuts best;
  first.push_back(first.back());
  while (++first.back() <= int(given.chain.layers.size()) - left)
    if (Cuts tried = bruteForce(given, first);
        best.firstLayers.empty() || score(tried) < score(best))
      best = tried;
  return best;
}

TEST(Cuts, AStepIsAllStagesAndTheSlowestAgain) {
  Case given = uniformCase({6, 3, 3}, {0, 1, 2}, 4);
  EXPECT_DOUBLE_EQ(findCuts(given.chain, given.problem).seconds, 30);
}

TEST(Cuts, ASlowRankGetsFewerLayers) {
  Case given = uniformCase(std::vector<double>(12, 1), {0, 1}, 16);
  given.problem.ranks[1].seconds.assign(12, {1, 1, 1});
  EXPECT_EQ(findCuts(given.chain, given.problem).firstLayers,
            (std::vector<int>{0, 9}));
}

TEST(Cuts, AvoidTrafficAndKeepToTheMemory) {
  Case given = uniformCase(std::vector<double>(8, 1), {0, 1}, 16);
  given.problem.link = [](int64_t, int64_t) { return cost::AlphaBeta{0, 1}; };
  given.chain.layers[4].forwardBytes = given.chain.layers[3].forwardBytes = 9;
  EXPECT_EQ(findCuts(given.chain, given.problem).firstLayers[1], 5);
  for (int layer = 0; layer < 8; ++layer)
    given.chain.weights.push_back({100, 0, 0, {layer}});
  given.problem.ranks[0].memory = 250;
  Cuts cuts = findCuts(given.chain, given.problem);
  EXPECT_EQ(cuts.firstLayers[1], 2);
  EXPECT_EQ(cuts.bytes, (std::vector<double>{200, 600}));
}

TEST(Cuts, BothEndsOnOneRankHoldATiedWeightOnce) {
  for (int64_t last : {0, 2}) {
    Case given = uniformCase({1, 1, 1}, {0, 1, last}, 1);
    given.problem.link = [](int64_t, int64_t) { return cost::AlphaBeta{0, 1}; };
    given.chain.weights.push_back({10, 10, 0, {0, 2}});
    Cuts cuts = findCuts(given.chain, given.problem);
    EXPECT_EQ(cuts.bytes.front(), 20);
    EXPECT_EQ(cuts.bytes.back(), last == 0 ? 0 : 20);
    EXPECT_DOUBLE_EQ(cuts.seconds, last == 0 ? 3 : 23);
  }
}

TEST(Cuts, EqualBruteForce) {
  std::mt19937 random(1);
  int fitting = 0, cases = 0;
  for (const std::vector<int64_t> &placement : {std::vector<int64_t>{0, 1},
                                                {0, 1, 2},
                                                {2, 0, 1},
                                                {0, 1, 2, 3, 4},
                                                {0, 1, 0},
                                                {0, 1, 1, 0},
                                                {0, 1, 0, 1},
                                                {0, 1, 2, 0}})
    for (int round = 0; round < 50; ++round, ++cases) {
      Case given = randomCase(random, 5 + round % 8, placement);
      Cuts found = findCuts(given.chain, given.problem),
           best = bruteForce(given);
      ASSERT_EQ(found.fits(), best.fits()) << "case " << cases;
      fitting += best.fits();
      if (best.fits())
        EXPECT_NEAR(found.seconds, best.seconds, 1e-9) << "case " << cases;
      else
        EXPECT_NEAR(found.fullness, best.fullness, 1e-9) << "case " << cases;
    }
  // Both outcomes must be common for the comparison to mean something.
  EXPECT_GT(fitting, cases / 4);
  EXPECT_LT(fitting, cases * 9 / 10);
}

TEST(Cuts, LongChainsAreBalancedUnderEveryPlacement) {
  // The last layer is a head of six blocks, so each rank should have 20.
  std::vector<double> seconds(154, 1);
  seconds.push_back(6);
  for (auto [style, stages] : {std::pair(PlacementStyle::linear, 8),
                               {PlacementStyle::ends, 9},
                               {PlacementStyle::v, 16},
                               {PlacementStyle::interleaved, 32}}) {
    Case given = uniformCase(seconds, dist::placeStages(style, stages, 8), 64);
    for (double each : findCuts(given.chain, given.problem).computeSeconds)
      EXPECT_NEAR(each, 20, 1e-9) << stages << " stages";
  }
}

} // namespace
