//===- ProblemTest.cpp - What is a problem, and what is none --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Solver/Problem.h"
#include "test/unit/search/Oracles.h"
#include "gtest/gtest.h"
#include <cmath>

using namespace partita::search;

namespace {

/// Two layers of two and three options, with an edge.
Problem twoLayers() {
  Problem problem;
  problem.variables = {{"conv", {{1, 0, 10}, {2, 1, 5}}},
                       {"fc", {{4, 0, 30}, {3, 2, 20}, {1, 5, 10}}}};
  problem.edges = {
      {0,
       1,
       {{0, 0, 0}, {1, 0, 1}, {2, 0, 2}, {3, 0, 3}, {0, 0, 4}, {1, 1, 5}}}};
  problem.base = {0.5, 0.25, 100};
  return problem;
}

void expectRefused(const Problem &problem, const std::string &part) {
  std::string wrong = problem.check();
  EXPECT_NE(wrong.find(part), std::string::npos) << wrong;
  // No solver starts on it, and each says why.
  for (const Solution &solution :
       {solveExhaustively(problem), solveByElimination(problem),
        solveForMemory(problem)}) {
    EXPECT_TRUE(solution.choice.empty());
    EXPECT_NE(solution.how.find(wrong), std::string::npos) << solution.how;
    EXPECT_NE(verify(problem, solution).find(wrong), std::string::npos);
  }
}

TEST(Problem, Amounts) {
  Amounts a{1, 2, 3};
  a += {10, 20, 30};
  EXPECT_EQ(a.serial, 11);
  EXPECT_EQ(a.overlapped, 22);
  EXPECT_EQ(a.memory, 33);
  Amounts b = a * 2 + Amounts{1, 0, 0};
  EXPECT_EQ(b.serial, 23);
  EXPECT_EQ(b.overlapped, 44);
  EXPECT_EQ(b.memory, 66);
  EXPECT_EQ(b.seconds(), 44);
  EXPECT_EQ((Amounts{5, 4, 0}.seconds()), 5);
}

TEST(Problem, AmountsOfAChoice) {
  Problem problem = twoLayers();
  EXPECT_EQ(problem.check(), "");
  Amounts amounts = amountsOf(problem, {1, 2});
  EXPECT_DOUBLE_EQ(amounts.serial, 0.5 + 2 + 1 + 1);
  EXPECT_DOUBLE_EQ(amounts.overlapped, 0.25 + 1 + 5 + 1);
  EXPECT_DOUBLE_EQ(amounts.memory, 100 + 5 + 10 + 5);
}

TEST(Problem, EdgesAreReadByTheOptionOfTheFirst) {
  Problem problem = twoLayers();
  // The same edge from the other side.
  std::vector<Amounts> turned;
  for (unsigned j = 0; j < 3; ++j)
    for (unsigned i = 0; i < 2; ++i)
      turned.push_back(problem.edges[0].amounts[i * 3 + j]);
  Problem other = problem;
  other.edges = {{1, 0, turned}};
  EXPECT_EQ(other.check(), "");
  for (unsigned i = 0; i < 2; ++i)
    for (unsigned j = 0; j < 3; ++j)
      EXPECT_EQ(amountsOf(problem, {i, j}).serial,
                amountsOf(other, {i, j}).serial);
}

TEST(Problem, NothingToDecideIsAProblem) {
  Problem problem;
  EXPECT_EQ(problem.check(), "");
  EXPECT_EQ(amountsOf(problem, {}).seconds(), 0);
}

TEST(ProblemRefused, NoOptions) {
  Problem problem = twoLayers();
  problem.edges.clear();
  problem.variables[1].options.clear();
  expectRefused(problem, "variable 1 (\"fc\") has no options");
}

TEST(ProblemRefused, NegativeAmount) {
  Problem problem = twoLayers();
  problem.variables[0].options[1].overlapped = -1;
  expectRefused(problem, "option 1 of variable 0 (\"conv\") has overlapped -1");
}

TEST(ProblemRefused, NotANumber) {
  Problem problem = twoLayers();
  problem.edges[0].amounts[4].memory = std::nan("");
  expectRefused(problem, "edge 0 costs, for options 1 and 1, memory nan");
}

TEST(ProblemRefused, TooLarge) {
  Problem problem = twoLayers();
  problem.variables[1].options[0].serial = HUGE_VAL;
  expectRefused(problem, "option 0 of variable 1 (\"fc\") has serial inf");
  problem.variables[1].options[0].serial = 2 * kLargestAmount;
  expectRefused(problem, "expected a number from 0 to 1e+60");
}

TEST(ProblemRefused, BaseThatIsNone) {
  Problem problem = twoLayers();
  problem.base.memory = -5;
  expectRefused(problem, "what every plan costs has memory -5");
}

TEST(ProblemRefused, TableOfTheWrongSize) {
  Problem problem = twoLayers();
  problem.edges[0].amounts.pop_back();
  expectRefused(problem, "edge 0 has 5 amounts, expected 2 x 3");
}

TEST(ProblemRefused, VariableThatIsNotThere) {
  Problem problem = twoLayers();
  problem.edges[0].second = 2;
  expectRefused(problem, "edge 0 joins variable 2, but there are 2 variables");
}

TEST(ProblemRefused, EdgeToItself) {
  Problem problem = twoLayers();
  problem.edges[0] = {0, 0, std::vector<Amounts>(4)};
  expectRefused(problem, "edge 0 joins variable 0 (\"conv\") to itself");
}

TEST(ProblemRefused, LimitThatIsNone) {
  Problem problem = twoLayers();
  problem.memoryLimit = -1;
  expectRefused(problem, "the memory limit is -1");
  problem.memoryLimit = std::nan("");
  expectRefused(problem, "the memory limit is nan");
}

} // namespace
