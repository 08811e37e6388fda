//===- EncodingTest.cpp - Weights in 16 and 4 bits ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/Encoding.h"
#include "partita/float16.h"

#include <cmath>
#include <gtest/gtest.h>

using namespace partita;

namespace {

template <typename T>
std::vector<T> readRange(const std::vector<float> &weight,
                         const Variable &variable, Range range) {
  std::vector<T> out(range.size());
  readVariable(viewOf(weight), variable, {{0}, variable.tensor.dims}, range,
               reinterpret_cast<std::byte *>(out.data()));
  return out;
}

TEST(Encoding, nf4_shards_may_end_inside_a_block) {
  std::vector<float> weight(68);
  for (std::size_t first : {0, 64}) {
    weight[first] = 2;
    weight[first + 1] = -1;
    weight[first + 2] = 0.5f;
  }
  weight[63] = -8;
  Variable codes{{"w.nf4_codes", DType::i8, {64}}};
  codes.savedDims = Dims{1, 68};
  codes.encoding = Variable::Encoding::nf4Codes;
  EXPECT_EQ(readRange<std::uint8_t>(weight, codes, {31, 35}),
            (std::vector<std::uint8_t>{0x70, 0xF2, 0xA7, 0x77}));
  Variable scales = codes;
  scales.tensor = {"w.nf4_scales", DType::f32, {2}};
  scales.encoding = Variable::Encoding::nf4Scales;
  EXPECT_EQ(readRange<float>(weight, scales, {0, 2}),
            (std::vector<float>{8, 2}));
}

TEST(Encoding, halves_are_rounded_and_never_overflow) {
  Variable weight{{"w", DType::f16, {3}}};
  std::vector<float> values = {65519.0f, 0x1p-25f, 65520.0f};
  EXPECT_EQ(readRange<std::uint16_t>(values, weight, {0, 2}),
            (std::vector<std::uint16_t>{0x7BFF, 0}));
  EXPECT_THROW(readRange<std::uint16_t>(values, weight, {0, 3}), Error);
}

TEST(Encoding, every_float16_converts_exactly_and_ties_go_to_even) {
  auto valueOf = [](int bits) {
    int exponent = bits >> 10, fraction = bits & 1023;
    return exponent == 0 ? std::ldexp(float(fraction), -24)
                         : std::ldexp(float(1024 + fraction), exponent - 25);
  };
  for (int bits = 0; bits < 0x7C00; ++bits) {
    float16 half(-valueOf(bits));
    ASSERT_EQ(half.bits, bits | 0x8000);
    ASSERT_EQ(float(half), -valueOf(bits));
    ASSERT_EQ(float16((valueOf(bits) + valueOf(bits + 1)) / 2).bits,
              bits + bits % 2);
  }
  EXPECT_EQ(float(float16(INFINITY)), INFINITY);
  EXPECT_TRUE(std::isnan(float(float16(NAN))));
}

} // namespace
