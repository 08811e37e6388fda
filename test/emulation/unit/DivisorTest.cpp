//===- DivisorTest.cpp - Division by multiplication -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "kernels/cuda/Divisor.h"

#include <gtest/gtest.h>
#include <limits>
#include <vector>

TEST(Divisor, is_exact_in_32_bits) {
  constexpr int kMost = std::numeric_limits<int>::max();
  for (int bits = 1; bits < 31; ++bits)
    for (int size :
         {(1 << bits) - 1, 1 << bits, (1 << bits) + 1, kMost / bits}) {
      const partita::kernels::ShortDivisor divisor(size);
      const int last = kMost / size * size;
      for (int n : {size - 1, size, last - 1, last, kMost})
        EXPECT_EQ(n / divisor, n / size) << n << " / " << size;
    }
}

TEST(Divisor, is_exact_for_all_sizes) {
  constexpr std::int64_t kMost = std::numeric_limits<std::int64_t>::max();
  std::vector<std::int64_t> sizes = {896, 151936, kMost / 3, kMost};
  for (int bits = 1; bits < 63; ++bits)
    for (int beside : {-1, 0, 1})
      sizes.push_back((std::int64_t(1) << bits) + beside);
  for (std::int64_t size : sizes) {
    partita::kernels::Divisor divisor(size);
    // The error of a reciprocal is largest just below the last multiple.
    std::int64_t last = kMost / size * size;
    for (std::int64_t n : {size - 1, size, last - 1, last, kMost}) {
      EXPECT_EQ(n / divisor, n / size) << n << " / " << size;
      EXPECT_EQ(n % divisor, n % size) << n << " % " << size;
    }
  }
}
