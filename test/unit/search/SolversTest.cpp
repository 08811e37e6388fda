//===- SolversTest.cpp - Problems that can be solved by hand --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "test/unit/search/Oracles.h"
#include "gtest/gtest.h"
#include <cmath>

using namespace partita::search;

namespace {

/// A fast option that takes memory and a slow one that does not, for two
/// layers; a second where they differ.
///
///     options   serial           memory
///     0 0       4 + 3      = 7   2 + 2 = 4
///     0 1       4 + 1 + 1  = 6   2 + 6 = 8
///     1 0       1 + 3 + 1  = 5   5 + 2 = 7
///     1 1       1 + 1      = 2   5 + 6 = 11
Problem fastOrLean() {
  Problem problem;
  problem.variables = {{"conv", {{4, 0, 2}, {1, 0, 5}}},
                       {"fc", {{3, 0, 2}, {1, 0, 6}}}};
  problem.edges = {{0, 1, {{}, {1, 0, 0}, {1, 0, 0}, {}}}};
  return problem;
}

/// All solvers of seconds.
std::vector<Solution> solutionsOf(const Problem &problem) {
  return {solveExhaustively(problem), solveByElimination(problem)};
}

void expectOptimum(const Problem &problem, const Choice &choice,
                   double seconds) {
  for (const Solution &solution : solutionsOf(problem)) {
    EXPECT_EQ(verify(problem, solution), "") << solution.how;
    EXPECT_EQ(solution.status, Status::optimal) << solution.how;
    EXPECT_EQ(solution.choice, choice) << solution.how;
    EXPECT_DOUBLE_EQ(solution.amounts.seconds(), seconds) << solution.how;
    EXPECT_DOUBLE_EQ(solution.lowerBound, seconds) << solution.how;
    EXPECT_EQ(solution.gap(), 0) << solution.how;
  }
}

TEST(Solvers, MemoryDecides) {
  Problem problem = fastOrLean();
  expectOptimum(problem, {1, 1}, 2);
  problem.memoryLimit = 10;
  expectOptimum(problem, {1, 0}, 5);
  problem.memoryLimit = 7;
  expectOptimum(problem, {1, 0}, 5);
  problem.memoryLimit = 6;
  expectOptimum(problem, {0, 0}, 7);
  problem.memoryLimit = 3;
  for (const Solution &solution : solutionsOf(problem)) {
    EXPECT_EQ(verify(problem, solution), "") << solution.how;
    EXPECT_EQ(solution.status, Status::doesNotFit) << solution.how;
    EXPECT_EQ(solution.choice, (Choice{0, 0})) << solution.how;
    EXPECT_EQ(solution.memoryBound, 4) << solution.how;
  }
}

TEST(Solvers, LeastMemory) {
  Problem problem = fastOrLean();
  Solution solution = solveForMemory(problem);
  EXPECT_EQ(solution.choice, (Choice{0, 0}));
  EXPECT_EQ(solution.memoryBound, 4);
  EXPECT_EQ(solution.status, Status::bounded);
  problem.memoryLimit = 3.5;
  EXPECT_EQ(solveForMemory(problem).status, Status::doesNotFit);
  // Of two plans with equal memory the faster one.
  problem.variables[0].options[1].memory = 2;
  problem.variables[0].options[1].serial = 1;
  EXPECT_EQ(solveForMemory(problem).choice, (Choice{1, 0}));
}

/// The busier stream counts, which neither stream's own best plan balances:
///
///     options   serial      overlapped
///     0 0       5 + 2 = 7   1 + 2 = 3
///     0 1       5 + 1 = 6   1 + 4 = 5
///     1 0       3 + 2 = 5   6 + 2 = 8
///     1 1       3 + 1 = 4   6 + 4 = 10
TEST(Solvers, StreamsAreBalanced) {
  Problem problem;
  problem.variables = {{"a", {{5, 1, 0}, {3, 6, 0}}},
                       {"b", {{2, 2, 0}, {1, 4, 0}}}};
  expectOptimum(problem, {0, 1}, 6);
  problem.base = {0, 2.5, 0};
  expectOptimum(problem, {0, 0}, 7);
}

TEST(Solvers, NothingToDecide) {
  Problem problem;
  expectOptimum(problem, {}, 0);
  problem.base = {1, 2, 3};
  expectOptimum(problem, {}, 2);
  problem.memoryLimit = 2;
  for (const Solution &solution : solutionsOf(problem)) {
    EXPECT_EQ(solution.status, Status::doesNotFit) << solution.how;
    EXPECT_EQ(verify(problem, solution), "") << solution.how;
  }
}

TEST(Solvers, OneOptionEach) {
  Problem problem;
  problem.variables = {{"a", {{1, 2, 3}}}, {"b", {{4, 5, 6}}}};
  problem.edges = {{0, 1, {{1, 1, 1}}}, {1, 0, {{0, 3, 0}}}};
  problem.memoryLimit = 10;
  expectOptimum(problem, {0, 0}, 11);
}

TEST(Solvers, EdgesBetweenTheSameVariablesAddUp) {
  Problem problem = fastOrLean();
  // As often from one side as from the other; 1 1 now takes 2 + 20.
  problem.edges.push_back({0, 1, {{}, {}, {}, {10, 0, 0}}});
  problem.edges.push_back({1, 0, {{}, {}, {}, {10, 0, 0}}});
  expectOptimum(problem, {1, 0}, 5);
}

TEST(Solvers, PartsWithoutEdgesBetweenThem) {
  Problem problem = fastOrLean();
  Problem other = fastOrLean();
  for (const Variable &variable : other.variables)
    problem.variables.push_back(variable);
  problem.edges.push_back({2, 3, other.edges[0].amounts});
  problem.variables.push_back({"alone", {{3, 0, 0}, {2, 0, 1}}});
  problem.variables[3].options[0].serial = 4;
  // Both parts take 2 seconds and 11 bytes, which is 3 too much beside the last
  // variable's one. The first part gives 4 bytes away for 3 seconds, the second
  // for 4.
  problem.memoryLimit = 20;
  expectOptimum(problem, {1, 0, 1, 1, 1}, 9);
}

TEST(Solvers, OfEqualPlansTheFirst) {
  Problem problem;
  problem.variables = {{"a", {{2, 0, 0}, {1, 0, 0}, {1, 0, 0}}},
                       {"b", {{1, 0, 0}, {1, 0, 0}}},
                       {"c", {{1, 0, 0}, {1, 0, 0}}}};
  expectOptimum(problem, {1, 0, 0}, 3);
  // Equal neighbours are free: all of the first or all of the second.
  problem.variables[0].options = {{1, 0, 0}, {1, 0, 0}};
  for (unsigned v : {0, 1})
    problem.edges.push_back({v, v + 1, {{}, {1, 0, 0}, {1, 0, 0}, {}}});
  expectOptimum(problem, {0, 0, 0}, 3);
}

TEST(Solvers, LargeAmountsForbid) {
  // Neighbours may not be equal: six layers alternate, and the third one's
  // first option is dear.
  Problem problem;
  Amounts never{kLargestAmount, 0, 0};
  for (unsigned v = 0; v < 6; ++v)
    problem.variables.push_back(
        {"layer", {{v == 2 ? 10.0 : 1.0, 0, 0}, {1, 0, 0}}});
  for (unsigned v = 0; v + 1 < 6; ++v)
    problem.edges.push_back({v, v + 1, {never, {}, {}, never}});
  expectOptimum(problem, {1, 0, 1, 0, 1, 0}, 6);
  // As bytes they do where there is a limit.
  for (Edge &edge : problem.edges)
    for (Amounts &amounts : edge.amounts)
      std::swap(amounts.serial, amounts.memory);
  problem.memoryLimit = 100;
  expectOptimum(problem, {1, 0, 1, 0, 1, 0}, 6);
}

TEST(Solvers, ManyEqualLayers) {
  // Each layer takes a second and two bytes or two seconds and one byte: with
  // 300 bytes for 200 layers half of them are slow.
  Problem problem;
  for (unsigned v = 0; v < 200; ++v)
    problem.variables.push_back({"layer", {{1, 0, 2}, {2, 0, 1}}});
  problem.memoryLimit = 300;
  Solution solution = solveByElimination(problem);
  EXPECT_EQ(verify(problem, solution), "");
  EXPECT_EQ(solution.status, Status::optimal);
  EXPECT_EQ(solution.amounts.seconds(), 300);
  // Neighbours that differ cost a tenth: one change is needed, or none with
  // all slow.
  for (unsigned v = 0; v + 1 < 200; ++v)
    problem.edges.push_back({v, v + 1, {{}, {0.1, 0, 0}, {0.1, 0, 0}, {}}});
  solution = solveByElimination(problem);
  EXPECT_EQ(verify(problem, solution), "");
  EXPECT_EQ(solution.status, Status::optimal) << solution.how;
  EXPECT_DOUBLE_EQ(solution.amounts.seconds(), 300.1);
}

TEST(Solvers, WhatFitsToTheByte) {
  // Tenths are not exact as doubles, and their sum depends on the order.
  Problem problem;
  for (unsigned v = 0; v < 10; ++v)
    problem.variables.push_back({"layer", {{1, 0, 0.1}, {2, 0, 0.05}}});
  problem.memoryLimit = amountsOf(problem, Choice(10, 0)).memory;
  expectOptimum(problem, Choice(10, 0), 10);
  problem.memoryLimit = 0;
  for (const Solution &solution : solutionsOf(problem))
    EXPECT_EQ(solution.status, Status::doesNotFit) << solution.how;
  for (Variable &variable : problem.variables)
    variable.options[1].memory = 0;
  expectOptimum(problem, Choice(10, 1), 20);
}

TEST(Solvers, TooManyChoicesAreRefused) {
  Problem problem = fastOrLean();
  Solution solution = solveExhaustively(problem, /*most=*/3);
  EXPECT_TRUE(solution.choice.empty());
  EXPECT_NE(solution.how.find("more than 3 choices"), std::string::npos);
  EXPECT_NE(verify(problem, solution).find("more than 3 choices"),
            std::string::npos);
  EXPECT_EQ(solveExhaustively(problem, /*most=*/4).status, Status::optimal);
}

TEST(Solvers, HowTheyCameToIt) {
  Problem problem = fastOrLean();
  problem.memoryLimit = 10;
  EXPECT_EQ(solveExhaustively(problem).how, "all 4 choices");
  EXPECT_NE(
      solveByElimination(problem).how.find("variable elimination, 2 variables"),
      std::string::npos);
}

TEST(Gap, IsAShareOfTheSeconds) {
  Solution solution;
  solution.amounts = {3, 4, 0};
  solution.lowerBound = 3;
  EXPECT_DOUBLE_EQ(solution.gap(), 0.25);
  solution.lowerBound = 4;
  EXPECT_EQ(solution.gap(), 0);
  solution.amounts = {};
  solution.lowerBound = 0;
  EXPECT_EQ(solution.gap(), 0);
}

//===----------------------------------------------------------------------===//
// What verify() finds
//===----------------------------------------------------------------------===//

class Verify : public testing::Test {
protected:
  Verify() : problem(fastOrLean()) {
    problem.memoryLimit = 10;
    solution = solveExhaustively(problem);
  }
  void expectWrong(const std::string &part) {
    std::string wrong = verify(problem, solution);
    EXPECT_NE(wrong.find(part), std::string::npos) << wrong;
  }
  Problem problem;
  Solution solution;
};

TEST_F(Verify, NothingWrong) { EXPECT_EQ(verify(problem, solution), ""); }

TEST_F(Verify, ChoiceOfAnotherSize) {
  solution.choice.push_back(0);
  expectWrong("the choice has 3 options, expected one for each of 2");
}

TEST_F(Verify, OptionThatIsNotThere) {
  solution.choice[1] = 2;
  expectWrong("option 2 of variable 1 (\"fc\") is not there");
}

TEST_F(Verify, AmountsOfAnotherChoice) {
  solution.amounts.serial = 4.9;
  expectWrong("the solution has 4.9 serial seconds, its choice has 5");
  solution.amounts.serial = 5;
  solution.amounts.overlapped = 1;
  expectWrong("the solution has 1 overlapped seconds, its choice has 0");
  solution.amounts.overlapped = 0;
  solution.amounts.memory = 6;
  expectWrong("the solution has 6 bytes, its choice has 7");
}

TEST_F(Verify, MoreMemoryThanAllowed) {
  problem.memoryLimit = 6;
  expectWrong("takes 7 bytes, the limit is 6, but it is said to fit");
}

TEST_F(Verify, FitsAndIsSaidNotTo) {
  solution.status = Status::doesNotFit;
  expectWrong("takes 7 bytes, the limit is 10, but it is said not to fit");
}

TEST_F(Verify, AnotherPlanFits) {
  solution.status = Status::doesNotFit;
  solution.choice = {1, 1};
  solution.amounts = amountsOf(problem, solution.choice);
  solution.lowerBound = 0;
  expectWrong("no plan is to fit in 10 bytes, but option 0 of variable 0");
}

TEST_F(Verify, BoundAboveThePlan) {
  solution.lowerBound = 5.1;
  expectWrong("the bound is 5.1 seconds, but the plan takes 5");
  solution.lowerBound = std::nan("");
  expectWrong("the bound is nan seconds");
}

TEST_F(Verify, BoundAboveAnotherPlan) {
  solution.status = Status::bounded;
  solution.choice = {0, 0};
  solution.amounts = amountsOf(problem, solution.choice);
  solution.lowerBound = 6.5;
  expectWrong("no plan that fits is to take less than 6.5 seconds, but option "
              "1 of variable 0 (\"conv\") leads to 5");
}

TEST_F(Verify, MemoryBoundAboveAPlan) {
  solution.memoryBound = 8;
  expectWrong("no plan is to have less than 8 bytes, but this one has 7");
  solution.memoryBound = 5;
  expectWrong("no plan is to have less than 5 bytes, but option 0 of variable "
              "0 (\"conv\") leads to 4");
}

TEST_F(Verify, OptimalWithoutProof) {
  solution.lowerBound = 4;
  expectWrong("to be optimal, but takes 5 seconds, and the bound is 4");
  solution.status = Status::bounded;
  EXPECT_EQ(verify(problem, solution), "");
}

} // namespace
