//===- FormulasTest.cpp - Closed forms against published numbers ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Analysis/Cost/Collectives.h"
#include "gtest/gtest.h"

using namespace partita::cost;

namespace {

TEST(Collectives, StepsAreTheLogarithmRoundedUp) {
  EXPECT_EQ(steps(1), 0);
  EXPECT_EQ(steps(2), 1);
  EXPECT_EQ(steps(5), 3);
  EXPECT_EQ(steps(8), 3);
  EXPECT_EQ(steps(4096), 12);
}

TEST(Collectives, ByHand) {
  AlphaBeta link{1e-3, 1e-6};
  // Three quarters of 8000 bytes come from others, in two steps.
  EXPECT_DOUBLE_EQ(allGather(8000, 4, link), 2e-3 + 6e-3);
  EXPECT_DOUBLE_EQ(reduceScatter(8000, 4, link), 8e-3);
  EXPECT_DOUBLE_EQ(allReduce(8000, 4, link), 16e-3);
  EXPECT_DOUBLE_EQ(allReduceInRing(8000, 4, link), 6e-3 + 12e-3);
  EXPECT_DOUBLE_EQ(allReduceByDoubling(8000, 4, link), 2 * 9e-3);
  EXPECT_DOUBLE_EQ(allReduceByDoubling(8000, 3, link), 2 * 9e-3);
  // Two nodes of two: halves inside, a quarter each way between.
  EXPECT_DOUBLE_EQ(allReduceInHierarchy(8000, 2, 2, {0, 1e-6}, {0, 1e-5}),
                   4e-3 + 40e-3 + 4e-3);
}

TEST(Collectives, OneRankHasNothingToSay) {
  AlphaBeta link{1e-3, 1e-6};
  EXPECT_EQ(allReduce(8000, 1, link), 0);
  EXPECT_EQ(allReduceInRing(8000, 1, link), 0);
  EXPECT_EQ(allReduceByDoubling(8000, 1, link), 0);
  EXPECT_DOUBLE_EQ(allReduceInHierarchy(8000, 4, 1, {1, 1}, link),
                   allReduce(8000, 4, link));
}

} // namespace
