//===- SpeedTest.cpp - How long plans of large models take ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Prints a table of measured times. The limits that are checked are far above
// them, since builds with checks and busy machines are slower.
//
//===----------------------------------------------------------------------===//

#include "RandomProblems.h"
#include "test/unit/search/Oracles.h"
#include "gtest/gtest.h"
#include <cstdio>
#include <ctime>

using namespace partita::search;

namespace {

struct Size {
  const char *name;
  Shape shape;
  unsigned variables, options, seeds;
  /// Of the processor, for any instance.
  double mostSeconds;
  /// Not an instance may stay open by more.
  double mostGap;
};

/// Sizes are those of real models: blocks that repeat are one variable.
const Size kSizes[] = {
    {"chain", Shape::chain, 60, 12, 3, 5, 0},
    {"residual", Shape::residual, 60, 12, 3, 5, 0},
    {"unet", Shape::unet, 60, 12, 3, 5, 0},
    {"residual", Shape::residual, 500, 8, 1, 30, 1e-3},
    {"unet", Shape::unet, 500, 8, 1, 30, 1e-3},
    {"band", Shape::band, 500, 8, 1, 60, 1e-3},
};

TEST(Speed, LargeModels) {
  std::printf("measured: processor time of solveByElimination, memory "
              "free, half and tight\n"
              "%-10s %5s %5s %10s %10s %8s %9s\n",
              "graph", "vars", "opts", "mean ms", "most ms", "optimal",
              "most gap");
  for (const Size &size : kSizes) {
    double sum = 0, most = 0, gap = 0;
    unsigned solved = 0, optimal = 0;
    for (Draw how : {Draw::independent, Draw::traded})
      for (unsigned seed = 0; seed < size.seeds; ++seed) {
        RandomProblems random(7 * seed + 1);
        Problem problem = random.draw(size.shape, how, size.variables,
                                      size.options, /*vary=*/false);
        double least = solveForMemory(problem).amounts.memory, free = 0;
        for (double share : {1.0, 0.5, 0.1}) {
          problem.memoryLimit =
              share == 1 ? HUGE_VAL
                         : std::floor(least + share * (free - least));
          std::clock_t start = std::clock();
          Solution solution = solveByElimination(problem);
          double seconds = double(std::clock() - start) / CLOCKS_PER_SEC;
          EXPECT_EQ(verify(problem, solution), "");
          if (share == 1)
            free = solution.amounts.memory;
          ++solved;
          optimal += solution.status == Status::optimal;
          sum += seconds;
          most = std::max(most, seconds);
          gap = std::max(gap, solution.gap());
        }
      }
    std::printf("%-10s %5u %5u %10.1f %10.1f %5u/%-2u %9.1e\n", size.name,
                size.variables, size.options, 1e3 * sum / solved, 1e3 * most,
                optimal, solved, gap);
    EXPECT_LT(most, size.mostSeconds) << size.name;
    EXPECT_LE(gap, size.mostGap) << size.name;
  }
}

} // namespace
