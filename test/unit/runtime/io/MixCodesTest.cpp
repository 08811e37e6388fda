//===- MixCodesTest.cpp - Differences in few bits -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/MixCodes.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <limits>
#include <random>
#include <vector>

using namespace partita;

static std::vector<float> roundTrip(std::vector<float> values, int bits) {
  auto count = std::int64_t(values.size());
  std::vector<std::uint8_t> codes(mixBytesOf(count, bits));
  encodeMix(values.data(), count, bits, codes.data());
  decodeMix(codes.data(), count, bits, values.data());
  return values;
}

TEST(MixCodes, EachBlockHasAScale) {
  EXPECT_EQ(mixBytesOf(128, 4), 68);
  EXPECT_EQ(mixBytesOf(129, 4), 73);
  EXPECT_EQ(mixBytesOf(128, 8), 132);
  EXPECT_EQ(mixBytesOf(128, 32), 512);
}

TEST(MixCodes, ErrorIsHalfAStepOfTheElementsOwnBlock) {
  std::mt19937 random(1);
  std::cauchy_distribution<float> heavyTails;
  std::vector<float> values(3 * kMixBlock + 5);
  std::generate(values.begin(), values.end(),
                [&] { return heavyTails(random); });
  std::fill_n(values.begin() + kMixBlock, kMixBlock, 0.0F);
  EXPECT_EQ(roundTrip(values, 32), values);
  for (int bits : {4, 8, 16}) {
    std::vector<float> decoded = roundTrip(values, bits);
    for (size_t begin = 0; begin < values.size(); begin += kMixBlock) {
      size_t end = std::min<size_t>(values.size(), begin + kMixBlock);
      float largest = 0;
      for (size_t i = begin; i < end; ++i)
        largest = std::max(largest, std::abs(values[i]));
      float step = largest / float((1 << (bits - 1)) - 1);
      for (size_t i = begin; i < end; ++i)
        EXPECT_NEAR(decoded[i], values[i], step / 2 + largest * 1e-6F) << bits;
    }
  }
}

TEST(MixCodes, DivergenceIsNotHidden) {
  for (float bad : {std::numeric_limits<float>::quiet_NaN(),
                    std::numeric_limits<float>::infinity()})
    for (int bits : {4, 8, 16, 32})
      EXPECT_FALSE(std::isfinite(roundTrip({1, bad, 2}, bits)[1])) << bits;
}
