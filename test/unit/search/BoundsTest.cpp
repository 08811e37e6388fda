//===- BoundsTest.cpp - The parts of the elimination ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Passes over the tree, prices, frontiers and local search against what every
// choice of small problems costs.
//
//===----------------------------------------------------------------------===//

#include "RandomProblems.h"
#include "passes/Plan/Solver/Descent.h"
#include "passes/Plan/Solver/Dual.h"
#include "passes/Plan/Solver/Frontiers.h"
#include "passes/Plan/Solver/TreeBeam.h"
#include "test/unit/search/Oracles.h"
#include "gtest/gtest.h"
#include <limits>

using namespace partita::search;

namespace {

constexpr uint64_t kNoLimit = 1u << 30;

class Bounds : public testing::TestWithParam<Shape> {
protected:
  static constexpr unsigned kCount = 7, kOptions = 3;

  /// Draws a problem and all its choices.
  void draw(unsigned seed) {
    RandomProblems random(seed);
    problem = mergeEdges(random.draw(GetParam(), Draw::traded, kCount, kOptions,
                                     /*vary=*/false));
    core = coreOf(problem, allOptions(problem), Rounding());
    ASSERT_EQ(core.size(), kCount);
    choices.assign(1, {});
    for (unsigned v = 0; v < kCount; ++v) {
      std::vector<Choice> longer;
      for (const Choice &choice : choices)
        for (unsigned i = 0; i < kOptions; ++i) {
          longer.push_back(choice);
          longer.back().push_back(i);
        }
      choices.swap(longer);
    }
    amounts.clear();
    for (const Choice &choice : choices)
      amounts.push_back(amountsOf(problem, choice));
    prices = {random.uniform(0, 1), random.uniform(0, 1),
              random.uniform(0, 1e-6)};
    memoryLimit = amounts[random.below(amounts.size())].memory;
  }

  double leastPrice() const {
    double least = HUGE_VAL;
    for (const Amounts &a : amounts)
      least = std::min(least, prices(a));
    return least;
  }
  /// Of the plans that fit.
  double leastSeconds() const {
    double least = HUGE_VAL;
    for (const Amounts &a : amounts)
      if (a.memory <= memoryLimit)
        least = std::min(least, a.seconds());
    return least;
  }

  Problem problem;
  Core core;
  std::vector<Choice> choices;
  std::vector<Amounts> amounts;
  Weights prices;
  double memoryLimit = 0;
};

TEST_P(Bounds, PassesFindTheCheapest) {
  for (unsigned seed = 0; seed < 5; ++seed) {
    draw(seed);
    BucketTree tree(core, kNoLimit, kNoLimit);
    EXPECT_TRUE(tree.isExact());
    Pass pass = tree.passUp(prices);
    EXPECT_NEAR(pass.value, leastPrice(), 1e-9);
    EXPECT_NEAR(prices(amountsOf(problem, tree.decode(pass))), pass.value,
                1e-9);
    // And the cheapest with each option.
    std::vector<std::vector<double>> margins = tree.passDown(pass);
    for (unsigned v = 0; v < kCount; ++v)
      for (unsigned i = 0; i < kOptions; ++i) {
        double least = HUGE_VAL;
        for (size_t c = 0; c < choices.size(); ++c)
          if (choices[c][v] == i)
            least = std::min(least, prices(amounts[c]));
        EXPECT_NEAR(margins[v][i], least, 1e-9);
      }
  }
}

TEST_P(Bounds, SplitVariablesBound) {
  bool anySplit = false;
  for (unsigned seed = 0; seed < 5; ++seed)
    for (uint64_t table : {1, 3, 9, 27}) {
      draw(seed);
      BucketTree tree(core, table, kNoLimit);
      anySplit |= !tree.isExact();
      // An edge cannot be split any further.
      EXPECT_LE(tree.widestTable(), std::max<uint64_t>(table, 9));
      Pass pass = tree.passUp(prices);
      EXPECT_LE(pass.value, leastPrice() + 1e-9);
      if (tree.isExact()) {
        EXPECT_NEAR(pass.value, leastPrice(), 1e-9);
      }
      std::vector<std::vector<double>> margins = tree.passDown(pass);
      for (size_t c = 0; c < choices.size(); ++c)
        for (unsigned v = 0; v < kCount; ++v)
          EXPECT_LE(margins[v][choices[c][v]], prices(amounts[c]) + 1e-9);
      // What is decoded is a choice all the same.
      std::vector<unsigned> options = tree.decode(pass);
      ASSERT_EQ(options.size(), kCount);
      EXPECT_GE(prices(amountsOf(problem, options)), leastPrice() - 1e-9);
    }
  EXPECT_TRUE(anySplit || GetParam() == Shape::loose);
}

TEST_P(Bounds, TablesTogetherAreLimited) {
  draw(0);
  uint64_t all = BucketTree(core, kNoLimit, kNoLimit).totalEntries();
  BucketTree tree(core, kNoLimit, all / 2);
  // Unless no table can be smaller.
  EXPECT_TRUE(tree.totalEntries() <= all / 2 + 1 || tree.widestTable() <= 9);
}

TEST_P(Bounds, PricesBoundPlansThatFit) {
  for (unsigned seed = 0; seed < 10; ++seed) {
    draw(seed);
    BucketTree tree(core, kNoLimit, kNoLimit);
    DualOptions options;
    options.plan = leastSeconds();
    options.kept = 3;
    DualBound dual = bestBound(tree, memoryLimit, options);
    EXPECT_LE(dual.seconds, leastSeconds() * (1 + 1e-9));
    EXPECT_DOUBLE_EQ(dual.weights.serial + dual.weights.overlapped, 1);
    EXPECT_EQ(dual.passes.front().weights.memory, dual.weights.memory);
    // No prices on a grid are better, by more than is near enough.
    double step = 0.05, best = -HUGE_VAL;
    for (double share = 0; share <= 1; share += step)
      for (double price = 0; price <= 4; price += step) {
        Weights weights{share, 1 - share,
                        price * options.plan / std::max(1.0, memoryLimit)};
        double least = HUGE_VAL;
        for (const Amounts &a : amounts)
          least = std::min(least, weights(a));
        best = std::max(best, least - weights.memory * memoryLimit);
      }
    EXPECT_GE(dual.seconds + 0.02 * (options.plan - dual.seconds),
              best - 1e-6 * options.plan);
  }
}

TEST_P(Bounds, FrontiersFindWhatIsBelow) {
  for (unsigned seed = 0; seed < 10; ++seed) {
    draw(seed);
    BucketTree tree(core, kNoLimit, kNoLimit);
    std::vector<Pass> passes;
    double price = leastSeconds() / std::max(1.0, memoryLimit);
    for (const Weights &weights :
         {Weights{0.5, 0.5, price}, Weights{0.2, 0.8, 0}, Weights{0, 0, 1}}) {
      passes.push_back(tree.passUp(weights));
      tree.passDown(passes.back());
    }
    FrontierLimits limits{1u << 20, kNoLimit};
    double optimum = leastSeconds();
    FrontierSearch all =
        searchFrontiers(tree, passes, memoryLimit, optimum * 1.5, limits);
    EXPECT_EQ(all.leftOut, HUGE_VAL);
    ASSERT_FALSE(all.choices.empty());
    Amounts found = amountsOf(problem, all.choices.front());
    EXPECT_NEAR(found.seconds(), optimum, 1e-9 * optimum);
    EXPECT_LE(found.memory, memoryLimit);
    FrontierSearch none = searchFrontiers(tree, passes, memoryLimit,
                                          optimum * (1 - 1e-9), limits);
    EXPECT_TRUE(none.choices.empty());
    EXPECT_EQ(none.leftOut, HUGE_VAL);
    // With one point for each frontier, what is left out says so.
    FrontierSearch narrow = searchFrontiers(tree, passes, memoryLimit,
                                            optimum * 1.5, {1, kNoLimit});
    EXPECT_LE(narrow.widest, 1u);
    double nearest = narrow.leftOut;
    for (const Choice &choice : narrow.choices) {
      EXPECT_LE(amountsOf(problem, choice).memory, memoryLimit);
      nearest = std::min(nearest, amountsOf(problem, choice).seconds());
    }
    EXPECT_LE(nearest, optimum * (1 + 1e-9));
    // And with few sums.
    FrontierSearch brief = searchFrontiers(tree, passes, memoryLimit,
                                           optimum * 1.5, {1u << 20, 5});
    nearest = brief.leftOut;
    for (const Choice &choice : brief.choices)
      nearest = std::min(nearest, amountsOf(problem, choice).seconds());
    EXPECT_LE(nearest, optimum * (1 + 1e-9));
  }
}

TEST_P(Bounds, BeamsGiveChoices) {
  for (unsigned seed = 0; seed < 5; ++seed)
    for (uint64_t table : {kNoLimit, uint64_t(9)}) {
      draw(seed);
      BucketTree tree(core, table, kNoLimit);
      std::vector<Pass> passes{tree.passUp({0.5, 0.5, 0}),
                               tree.passUp({1, 0, 0})};
      std::vector<Choice> plans = beamDown(
          tree, passes, std::numeric_limits<double>::infinity(), /*width=*/5);
      EXPECT_EQ(plans.size(), 5u);
      // With one price and exact tables, the first is the cheapest.
      passes.pop_back();
      plans = beamDown(tree, passes, std::numeric_limits<double>::infinity(),
                       /*width=*/1);
      ASSERT_EQ(plans.size(), 1u);
      if (!tree.isExact())
        continue;
      Amounts found = amountsOf(problem, plans.front());
      EXPECT_NEAR(0.5 * (found.serial + found.overlapped), passes.front().value,
                  1e-9);
    }
}

TEST_P(Bounds, DescentEndsWhereNoNeighbourIsBetter) {
  for (unsigned seed = 0; seed < 10; ++seed) {
    draw(seed);
    problem.memoryLimit = memoryLimit;
    Choice choice = choices[seed * 97 % choices.size()];
    Rank before(amountsOf(problem, choice), memoryLimit);
    Choice alone = choice;
    descend(problem, alone, {0.5, 0.5, 0}, {});
    descend(problem, choice, {0.5, 0.5, 0}, {/*pairs=*/true, /*settle=*/true});
    Rank single(amountsOf(problem, alone), memoryLimit);
    Rank after(amountsOf(problem, choice), memoryLimit);
    EXPECT_FALSE(before.isBelow(single));
    EXPECT_FALSE(before.isBelow(after));
    for (unsigned v = 0; v < kCount; ++v)
      for (unsigned i = 0; i < kOptions; ++i) {
        Choice one = alone;
        one[v] = i;
        EXPECT_FALSE(
            Rank(amountsOf(problem, one), memoryLimit).isBelow(single));
        for (unsigned w = 0; w < kCount; ++w)
          for (unsigned j = 0; j < kOptions; ++j) {
            Choice two = choice;
            two[v] = i;
            two[w] = j;
            EXPECT_FALSE(
                Rank(amountsOf(problem, two), memoryLimit).isBelow(after));
          }
      }
  }
}

std::string shapeOf(const testing::TestParamInfo<Shape> &info) {
  return nameOf(info.param);
}

INSTANTIATE_TEST_SUITE_P(Shapes, Bounds,
                         testing::Values(Shape::chain, Shape::tree, Shape::unet,
                                         Shape::grid, Shape::dense,
                                         Shape::loose),
                         shapeOf);

} // namespace
