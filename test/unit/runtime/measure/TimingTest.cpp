//===- TimingTest.cpp - What is kept of measured times ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "measure/Timing.h"
#include "gtest/gtest.h"

#include <cmath>

using namespace partita::measure;

namespace {

/// Measures one after the other, of which the disturbed are negative.
Measured measured(std::initializer_list<double> times) {
  Measured all{0, 0, 0};
  for (double time : times)
    all = combine(all, {std::abs(time), /*spread=*/0.5, 1, time < 0});
  return all;
}

TEST(Timing, rounds_give_their_median) {
  Measured time = summarise({5, 1, 2, 3, 4});
  EXPECT_DOUBLE_EQ(time.seconds, 3);
  // The quartiles are 2 and 4.
  EXPECT_DOUBLE_EQ(time.spread, 1.0 / 3);
  EXPECT_EQ(time.times, 1);
}

TEST(Timing, the_smallest_of_several_counts) {
  for (const Measured &time :
       {measured({2, 3, 5}), measured({5, 3, 2}), measured({3, 2, 5})}) {
    EXPECT_DOUBLE_EQ(time.seconds, 2);
    EXPECT_DOUBLE_EQ(time.spread, 0.5);
    EXPECT_EQ(time.times, 3);
    EXPECT_FALSE(time.isDisturbed);
  }
}

TEST(Timing, disturbed_times_count_while_there_is_no_other) {
  Measured time = measured({-4, -2});
  EXPECT_DOUBLE_EQ(time.seconds, 2);
  EXPECT_TRUE(time.isDisturbed);
  for (const Measured &after : {measured({-2, 3}), measured({3, -2})}) {
    EXPECT_DOUBLE_EQ(after.seconds, 3);
    EXPECT_EQ(after.times, 1);
    EXPECT_FALSE(after.isDisturbed);
  }
}

} // namespace
