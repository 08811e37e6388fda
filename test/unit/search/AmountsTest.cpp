//===- AmountsTest.cpp - Frontiers, merged edges, dropped options ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "RandomProblems.h"
#include "passes/Plan/Solver/ParetoFilter.h"
#include "passes/Plan/Solver/Reduction.h"
#include "test/unit/search/Oracles.h"
#include "gtest/gtest.h"

using namespace partita::search;

namespace {

bool isBeaten(const Amounts &a, const Amounts &by) {
  return by.serial <= a.serial && by.overlapped <= a.overlapped &&
         by.memory <= a.memory;
}

std::vector<uint32_t> kept(const std::vector<Amounts> &points) {
  ParetoFilter filter;
  for (const Amounts &point : points)
    filter.add(point);
  return filter.keep();
}

TEST(ParetoFilter, ByHand) {
  EXPECT_TRUE(kept({}).empty());
  EXPECT_EQ(kept({{1, 1, 1}}), (std::vector<uint32_t>{0}));
  // The second equals the first, the third is beaten by it, the others are
  // better somewhere.
  EXPECT_EQ(kept({{2, 2, 2}, {2, 2, 2}, {2, 3, 2}, {3, 1, 2}, {1, 9, 9}}),
            (std::vector<uint32_t>{4, 0, 3}));
}

TEST(ParetoFilter, AsComparedOneByOne) {
  ParetoFilter filter;
  for (unsigned seed = 0; seed < 20; ++seed) {
    RandomProblems random(seed);
    std::vector<Amounts> points;
    // Few different numbers, so that many are equal in part.
    unsigned numbers = seed % 2 ? 6 : 1000;
    for (unsigned i = 0; i < 300; ++i)
      points.push_back({double(random.below(numbers)),
                        double(random.below(numbers)),
                        double(random.below(numbers))});
    std::vector<uint32_t> expected;
    for (uint32_t i = 0; i < points.size(); ++i) {
      bool beaten = false;
      for (uint32_t j = 0; j < points.size(); ++j)
        if (j != i && isBeaten(points[i], points[j]))
          beaten |= j < i || !isBeaten(points[j], points[i]);
      if (!beaten)
        expected.push_back(i);
    }
    filter.clear();
    for (const Amounts &point : points)
      filter.add(point);
    std::vector<uint32_t> found = filter.keep();
    std::sort(found.begin(), found.end());
    EXPECT_EQ(found, expected) << "seed " << seed;
  }
}

/// Calls check() with every choice of a small problem.
template <typename Check>
void forEachChoice(const Problem &problem, Check check) {
  Choice choice(problem.variables.size(), 0);
  for (;;) {
    check(choice);
    size_t v = 0;
    while (v < choice.size() &&
           ++choice[v] == problem.variables[v].options.size())
      choice[v++] = 0;
    if (v == choice.size())
      return;
  }
}

TEST(Reduction, MergedEdgesCostTheSame) {
  RandomProblems random(1);
  Problem problem = random.draw(Shape::grid, Draw::whole, 6, 3, /*vary=*/true);
  // All edges again, from the other side.
  std::vector<Edge> edges = problem.edges;
  for (const Edge &edge : edges) {
    Edge turned;
    turned.first = edge.second;
    turned.second = edge.first;
    size_t rows = problem.variables[edge.first].options.size();
    size_t columns = problem.variables[edge.second].options.size();
    for (size_t j = 0; j < columns; ++j)
      for (size_t i = 0; i < rows; ++i)
        turned.amounts.push_back(edge.amounts[i * columns + j] * 2);
    problem.edges.push_back(turned);
  }
  ASSERT_EQ(problem.check(), "");
  Problem merged = mergeEdges(problem);
  EXPECT_EQ(merged.check(), "");
  EXPECT_EQ(merged.edges.size(), edges.size());
  forEachChoice(problem, [&](const Choice &choice) {
    Amounts a = amountsOf(problem, choice), b = amountsOf(merged, choice);
    EXPECT_EQ(a.serial, b.serial);
    EXPECT_EQ(a.overlapped, b.overlapped);
    EXPECT_EQ(a.memory, b.memory);
  });
}

TEST(Reduction, TheCoreCostsWhatTheProblemDoes) {
  RandomProblems random(2);
  Problem problem =
      mergeEdges(random.draw(Shape::dense, Draw::whole, 5, 4, /*vary=*/false));
  Domains domains = allOptions(problem);
  domains[1] = {2};
  domains[3] = {1, 3};
  Core core = coreOf(problem, domains, Rounding());
  EXPECT_EQ(core.variables, (std::vector<unsigned>{0, 2, 3, 4}));
  Choice choice = expand(core, domains, {1, 2, 1, 0});
  EXPECT_EQ(choice, (Choice{1, 2, 2, 3, 0}));
  EXPECT_EQ(core.amountsOf({1, 2, 1, 0}).serial,
            amountsOf(problem, choice).serial);
  EXPECT_EQ(core.amountsOf({1, 2, 1, 0}).memory,
            amountsOf(problem, choice).memory);
}

TEST(Reduction, RoundingGoesDownAndKeepsBytes) {
  Rounding rounding = Rounding::below(/*seconds=*/3, /*memory=*/80e9);
  Amounts rounded = rounding({0.1, 1. / 3, 12345678901});
  EXPECT_LE(rounded.serial, 0.1);
  EXPECT_GT(rounded.serial, 0.1 * (1 - 1e-12));
  EXPECT_LE(rounded.overlapped, 1. / 3);
  EXPECT_EQ(rounded.memory, 12345678901);
  // Sums do not depend on the order.
  Amounts a = rounding({0.1, 0, 0}), b = rounding({0.2, 0, 0}),
          c = rounding({0.3, 0, 0});
  EXPECT_EQ((a.serial + b.serial) + c.serial, a.serial + (b.serial + c.serial));
  // What is too large stays too large.
  EXPECT_GE(rounding({kLargestAmount, 0, 0}).serial, 6);
  EXPECT_LT(rounding({kLargestAmount, 0, 0}).serial, 100);
}

TEST(Reduction, LeastAndLargest) {
  Problem problem;
  problem.variables = {{"a", {{1, 5, 2}, {3, 1, 4}}}};
  problem.base = {10, 10, 10};
  Amounts least = leastAmounts(problem);
  EXPECT_EQ(least.serial, 11);
  EXPECT_EQ(least.overlapped, 11);
  EXPECT_EQ(least.memory, 12);
  Amounts largest = largestAmounts(problem, allOptions(problem));
  EXPECT_EQ(largest.serial, 13);
  EXPECT_EQ(largest.overlapped, 15);
  EXPECT_EQ(largest.memory, 14);
}

TEST(Reduction, DominatedOptionsByHand) {
  Problem problem;
  problem.variables = {{"a", {{1, 1, 1}, {2, 2, 2}, {1, 1, 1}}},
                       {"b", {{1, 0, 0}, {0, 0, 1}}}};
  Domains domains = allOptions(problem);
  EXPECT_EQ(dropDominated(problem, domains), 2u);
  EXPECT_EQ(domains, (Domains{{0}, {0, 1}}));
  // An edge that makes the second option worth it with the second of b.
  problem.edges = {
      {0, 1, {{0, 0, 0}, {5, 0, 0}, {}, {}, {0, 0, 0}, {5, 0, 0}}}};
  domains = allOptions(problem);
  EXPECT_EQ(dropDominated(problem, domains), 1u);
  EXPECT_EQ(domains, (Domains{{0, 1}, {0, 1}}));
}

TEST(Reduction, DroppedOptionsAreNotMissed) {
  unsigned dropped = 0;
  for (unsigned seed = 0; seed < 20; ++seed) {
    RandomProblems random(seed);
    Problem problem =
        mergeEdges(random.draw(Shape::tree, Draw::whole, 6, 4, /*vary=*/false));
    Domains domains = allOptions(problem);
    dropped += dropDominated(problem, domains);
    // For every choice there is one of the open options that beats it.
    Core core = coreOf(problem, domains, Rounding());
    std::vector<Amounts> open;
    Problem left;
    for (unsigned v = 0; v < core.size(); ++v)
      left.variables.push_back({"", core.unary[v]});
    forEachChoice(left, [&](const Choice &choice) {
      open.push_back(core.amountsOf(choice));
    });
    forEachChoice(problem, [&](const Choice &choice) {
      Amounts amounts = amountsOf(problem, choice);
      EXPECT_TRUE(std::any_of(open.begin(), open.end(), [&](const Amounts &a) {
        return isBeaten(amounts, a);
      }));
    });
  }
  EXPECT_GT(dropped, 0u);
}

} // namespace
