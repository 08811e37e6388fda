//===- RandomTest.cpp - Every solver against every choice -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Small drawn problems that can be tried out completely: what the solvers say
// about them is compared with the reference.
//
//===----------------------------------------------------------------------===//

#include "RandomProblems.h"
#include "test/unit/search/Oracles.h"
#include "gtest/gtest.h"
#include <tuple>

using namespace partita::search;

namespace {

constexpr double kTolerance = 1e-9;
constexpr unsigned kSeeds = 4;

/// How tight memory is: none, halfway or almost all the way from the fastest
/// plan's memory to the least there is, exactly the least, or below it.
enum class Memory { free, half, tight, least, tooLittle };

struct Instance {
  Problem problem;
  /// By trying every choice.
  Solution reference;
  std::string name;
};

std::vector<Instance> instances(Shape shape, Draw how) {
  std::vector<Instance> result;
  for (unsigned seed = 0; seed < kSeeds; ++seed)
    for (bool vary : {false, true}) {
      RandomProblems random(100 * seed + 10 * unsigned(shape) + unsigned(how));
      unsigned count = vary ? 9 : 7;
      Problem problem = random.draw(shape, how, count, 4, vary);
      Solution free = solveExhaustively(problem);
      for (Memory memory : {Memory::free, Memory::half, Memory::tight,
                            Memory::least, Memory::tooLittle}) {
        double least = free.memoryBound, most = free.amounts.memory;
        double limits[] = {HUGE_VAL, std::floor((least + most) / 2),
                           std::floor(least + 0.1 * (most - least)), least,
                           std::floor(0.99 * least) - 1};
        problem.memoryLimit = std::max(0.0, limits[unsigned(memory)]);
        result.push_back({problem, solveExhaustively(problem),
                          "seed " + std::to_string(seed) + ", options vary " +
                              std::to_string(vary) + ", memory " +
                              std::to_string(unsigned(memory))});
      }
    }
  return result;
}

class EverySolver : public testing::TestWithParam<std::tuple<Shape, Draw>> {
protected:
  template <typename Check> void forEach(Check check) {
    for (const Instance &instance :
         instances(std::get<0>(GetParam()), std::get<1>(GetParam()))) {
      SCOPED_TRACE(instance.name);
      check(instance.problem, instance.reference);
    }
  }
};

/// What holds for every solver: a plan wherever there is one, and bounds that
/// no plan beats.
void expectSound(const Problem &problem, const Solution &reference,
                 const Solution &solution) {
  EXPECT_EQ(verify(problem, solution), "") << solution.how;
  EXPECT_LE(solution.memoryBound, reference.memoryBound * (1 + kTolerance));
  if (reference.status == Status::doesNotFit) {
    EXPECT_EQ(solution.status, Status::doesNotFit) << solution.how;
    return;
  }
  EXPECT_LE(solution.lowerBound, reference.amounts.seconds() * (1 + kTolerance))
      << solution.how;
  if (solution.status == Status::optimal) {
    EXPECT_NEAR(solution.amounts.seconds(), reference.amounts.seconds(),
                kTolerance * reference.amounts.seconds());
  }
}

TEST_P(EverySolver, EliminationFindsTheOptimum) {
  forEach([](const Problem &problem, const Solution &reference) {
    EXPECT_EQ(verify(problem, reference), "");
    Solution solution = solveByElimination(problem);
    expectSound(problem, reference, solution);
    EXPECT_EQ(solution.status, reference.status) << solution.how;
    if (reference.status == Status::doesNotFit) {
      EXPECT_EQ(solution.amounts.memory, reference.amounts.memory);
    } else {
      EXPECT_NEAR(solution.amounts.seconds(), reference.amounts.seconds(),
                  kTolerance * reference.amounts.seconds());
    }
  });
}

TEST_P(EverySolver, LimitsLeaveAPlanAndABound) {
  EliminationOptions narrow, narrower, small, smaller, brief;
  narrow.widestFrontier = 2;
  narrower.widestFrontier = 1;
  small.largestTable = 16;
  smaller.largestTable = 1;
  brief.mostSums = 10;
  forEach([&](const Problem &problem, const Solution &reference) {
    for (const EliminationOptions &options :
         {narrow, narrower, small, smaller, brief}) {
      Solution solution = solveByElimination(problem, options);
      EXPECT_EQ(verify(problem, solution), "") << solution.how;
      if (reference.status == Status::doesNotFit) {
        EXPECT_EQ(solution.status, Status::doesNotFit);
        continue;
      }
      // Whether any plan fits, small tables may leave open.
      if (solution.status == Status::doesNotFit) {
        EXPECT_LE(options.largestTable, 16u);
        EXPECT_LE(solution.memoryBound, problem.memoryLimit);
        continue;
      }
      expectSound(problem, reference, solution);
    }
  });
}

TEST_P(EverySolver, LeastMemory) {
  forEach([](const Problem &problem, const Solution &reference) {
    Solution solution = solveForMemory(problem);
    EXPECT_EQ(verify(problem, solution), "");
    EXPECT_NEAR(solution.amounts.memory, reference.memoryBound,
                kTolerance * reference.memoryBound);
    EXPECT_NEAR(solution.memoryBound, reference.memoryBound,
                kTolerance * reference.memoryBound);
    EXPECT_EQ(solution.status == Status::doesNotFit,
              reference.status == Status::doesNotFit);
    EXPECT_NE(solution.status, Status::optimal);
    if (reference.status != Status::doesNotFit) {
      EXPECT_LE(solution.lowerBound,
                reference.amounts.seconds() * (1 + kTolerance));
    }
  });
}

TEST_P(EverySolver, SameProblemSameAnswer) {
  forEach([](const Problem &problem, const Solution &) {
    EXPECT_EQ(solveByElimination(problem).choice,
              solveByElimination(problem).choice);
  });
}

std::string
instanceOf(const testing::TestParamInfo<std::tuple<Shape, Draw>> &info) {
  const char *draws[] = {"Independent", "Traded", "Whole"};
  return nameOf(std::get<0>(info.param)) +
         draws[unsigned(std::get<1>(info.param))];
}

INSTANTIATE_TEST_SUITE_P(
    Small, EverySolver,
    testing::Combine(
        testing::Values(Shape::chain, Shape::tree, Shape::residual, Shape::unet,
                        Shape::band, Shape::grid, Shape::dense, Shape::loose),
        testing::Values(Draw::independent, Draw::traded, Draw::whole)),
    instanceOf);

} // namespace
