//===- AttentionTest.cpp - Tests of fused attention -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "AttentionTesting.h"

#ifdef _OPENMP
#include <omp.h>
#endif

using namespace partita;
using namespace partita::testing;

namespace {

constexpr float kLowest = std::numeric_limits<float>::lowest();

TEST_F(AttentionTest, sizes_around_blocks_and_vectors) {
  for (const Dims &s : std::vector<Dims>{{1, 1, 1},
                                         {1, 150, 64},
                                         {7, 3, 5},
                                         {16, 64, 16},
                                         {33, 65, 17},
                                         {50, 8, 80},
                                         {64, 128, 32},
                                         {131, 71, 7}})
    check(attentionSizes(2, 2, s[0], s[1], s[2]));
}

TEST_F(AttentionTest, depths_of_keys_and_values) {
  for (const Dims &s :
       std::vector<Dims>{{3, 70}, {70, 3}, {128, 128}, {300, 130}}) {
    AttentionSizes sizes = attentionSizes(1, 2, 21, 37, s[0]);
    sizes.valueDepth = s[1];
    check(sizes);
  }
}

TEST_F(AttentionTest, any_size_may_be_zero) {
  for (std::int64_t AttentionSizes::*size :
       {&AttentionSizes::batch, &AttentionSizes::heads,
        &AttentionSizes::queries, &AttentionSizes::keys, &AttentionSizes::depth,
        &AttentionSizes::valueDepth}) {
    AttentionSizes sizes = attentionSizes(2, 2, 5, 6, 4);
    sizes.*size = 0;
    check(sizes);
    sizes.mask = {sizes.batch, sizes.heads, sizes.queries, sizes.keys};
    check(sizes);
  }
  check(attentionSizes(2, 0, 5, 6, 4));
}

TEST_F(AttentionTest, causal_with_any_diagonal) {
  AttentionSizes sizes = attentionSizes(1, 2, 100, 140, 8);
  sizes.causal = true;
  for (std::int64_t diagonal :
       {std::int64_t(0), std::int64_t(40), std::int64_t(1), std::int64_t(-1),
        std::int64_t(-70), std::int64_t(-100), INT64_MIN, INT64_MAX}) {
    sizes.diagonal = diagonal;
    check(sizes);
  }
  sizes.causal = false;
  sizes.diagonal = -5;
  check(sizes);
}

TEST_F(AttentionTest, grouped_heads) {
  AttentionSizes sizes = attentionSizes(2, 6, 70, 70, 8);
  sizes.causal = true;
  sizes.mask = {1, 6, 1, 70};
  for (std::int64_t keyHeads : {1, 2}) {
    sizes.keyHeads = keyHeads;
    check(sizes);
  }
}

TEST_F(AttentionTest, types_and_strides) {
  for (DType type : {DType::f32, DType::bf16, DType::f16}) {
    AttentionSizes sizes = attentionSizes(2, 4, 35, 67, 19);
    sizes.keyHeads = 2;
    sizes.valueDepth = 16;
    sizes.type = type;
    check(sizes, HeadLayout::packed, HeadLayout::odd);
    check(sizes, HeadLayout::odd, HeadLayout::dense);
  }
}

// With two equal scores y is the mean of two values: all neighbouring numbers
// of 16 bits give a tie, which goes to the even one.
TEST_F(AttentionTest, rounds_16_bits_to_nearest_even) {
  for (DType type : {DType::bf16, DType::f16}) {
    std::vector<std::uint16_t> lower, upper;
    for (int bits = type == DType::f16 ? 0 : 0x400; bits < 0x7BFF; bits += 37) {
      lower.push_back(bits | (bits % 3 == 1 ? 0x8000 : 0));
      upper.push_back(lower.back() + 1);
    }
    auto count = static_cast<std::int64_t>(lower.size());
    AttentionSizes sizes = {1, 1, 1, 1, 2, 0, count, 1.0f, type};
    std::vector<std::uint16_t> v = lower, y(count);
    v.insert(v.end(), upper.begin(), upper.end());
    Floats statistics(2);
    Attention(device, sizes, {{}, {}, {0, 0, 0, count}, {}})(
        stream, nullptr, nullptr, v.data(), nullptr, y.data(),
        statistics.data());
    for (std::int64_t i = 0; i < count; ++i)
      ASSERT_EQ(y[i], lower[i] % 2 == 0 ? lower[i] : upper[i]) << nameOf(type);
  }
}

TEST_F(AttentionTest, masks_broadcast_along_any_axis) {
  AttentionSizes sizes = attentionSizes(2, 2, 19, 70, 4);
  for (int axes = 0; axes < 16; ++axes) {
    sizes.mask = {axes & 1 ? 2 : 1, axes & 2 ? 2 : 1, axes & 4 ? 19 : 1,
                  axes & 8 ? 70 : 1};
    check(sizes);
  }
}

// Padding on the left leaves the first causal queries no key that is shown.
TEST_F(AttentionTest, padding_masks) {
  for (float value : {kLowest, -INFINITY})
    for (bool causal : {false, true})
      for (std::int64_t rows : {1, 150}) {
        AttentionSizes sizes = attentionSizes(3, 1, 150, 150, 4);
        sizes.causal = causal;
        sizes.mask = {3, 1, rows, 150};
        AttentionCase c(sizes);
        c.hide(0.0f, [](const Dims &) { return true; });
        c.hide(value, [](const Dims &i) {
          return i[0] == 0 ? i[3] >= 50 : i[0] == 1 ? i[3] < 70 : true;
        });
        check(c);
      }
}

TEST_F(AttentionTest, single_rows_masked_throughout) {
  AttentionSizes sizes = attentionSizes(1, 2, 140, 140, 4);
  sizes.mask = {1, 1, 140, 140};
  AttentionCase c(sizes);
  c.hide(kLowest, [](const Dims &i) { return i[3] > i[2] || i[2] == 5; });
  c.hide(-INFINITY, [](const Dims &i) { return i[2] == 70; });
  check(c);
}

TEST_F(AttentionTest, scores_far_apart) {
  AttentionSizes sizes = attentionSizes(1, 1, 20, 200, 0);
  sizes.valueDepth = 4;
  sizes.mask = {1, 1, 20, 200};
  AttentionCase c(sizes);
  c.mask = randomFloats(c.mask.size(), 6, -300.0f, 300.0f);
  check(c);
}

// A block that is computed turns 0 * NaN into NaN.
TEST_F(AttentionTest, skips_hidden_blocks) {
  for (float value : {0.0f, kLowest, -INFINITY}) {
    AttentionSizes sizes = attentionSizes(1, 1, 64, 192, 4);
    sizes.causal = value == 0.0f;
    sizes.mask = {1, 1, 64, 192};
    AttentionCase c(sizes);
    c.hide(value, [](const Dims &i) { return i[3] >= 64; });
    AttentionCase poisoned = c;
    poisoned.operands.set(c.qkv[2].strides.offset + 100 * sizes.depth, NAN);
    check(c);
    poisoned.run(device, stream);
    EXPECT_TRUE(poisoned.y == c.y) << value;
    EXPECT_TRUE(poisoned.gradients == c.gradients) << value;
  }
}

TEST_F(AttentionTest, margins_of_packed_samples) {
  for (bool causal : {false, true})
    for (std::int64_t length : {23, 64}) {
      AttentionSizes sizes = attentionSizes(2, 2, 150, 150, 4);
      sizes.keyHeads = 1;
      sizes.causal = causal;
      sizes.mask = {2, 150, 2};
      AttentionCase c(sizes);
      c.pack(length);
      c.dropout = {length == 23 ? 0.2f : 0.0f, 1, c.scoreShape(), {0, 0, 0, 0}};
      check(c);
    }
}

// Some of these margins are negative, and some leave no key.
TEST_F(AttentionTest, any_margins_broadcast) {
  AttentionSizes sizes = attentionSizes(2, 1, 70, 140, 4);
  sizes.diagonal = 50;
  for (int axes = 0; axes < 8; ++axes) {
    sizes.mask = {axes & 1 ? 2 : 1, axes & 2 ? 70 : 1, 2};
    sizes.causal = (axes & 4) != 0;
    AttentionCase c(sizes);
    c.mask = randomFloats(c.mask.size(), 6, -20.0f, 110.0f);
    if (c.mask.size() > 2) {
      c.mask.front() = INFINITY;
      c.mask.back() = -INFINITY;
    }
    check(c);
  }
}

TEST_F(AttentionTest, skips_the_blocks_of_other_samples) {
  AttentionSizes sizes = attentionSizes(1, 1, 192, 192, 4);
  sizes.mask = {1, 192, 2};
  AttentionCase c(sizes);
  c.pack(64);
  AttentionCase poisoned = c;
  for (std::size_t tensor : {0, 2})
    poisoned.operands.set(c.qkv[tensor].strides.offset + 100 * sizes.depth,
                          NAN);
  check(c);
  poisoned.run(device, stream);
  auto expectOthersEqual = [&](Doubles found, Doubles clean) {
    for (Doubles *each : {&found, &clean})
      each->erase(each->begin() + 64 * sizes.depth,
                  each->begin() + 128 * sizes.depth);
    EXPECT_EQ(found, clean);
  };
  expectOthersEqual(c.out[0].in(poisoned.y), c.out[0].in(c.y));
  for (std::size_t i = 0; i < 3; ++i)
    expectOthersEqual(c.dqkv[i].in(poisoned.gradients),
                      c.dqkv[i].in(c.gradients));
}

// The last two windows leave some queries, and then all, without a key.
TEST_F(AttentionTest, sliding_windows) {
  for (const Dims &band : std::vector<Dims>{
           {0, 0}, {-20, 0}, {-70, 0}, {-9, 9}, {30, 200}, {5, 2}}) {
    AttentionSizes sizes = attentionSizes(1, 2, 150, 140, 4);
    sizes.keyHeads = 1;
    sizes.windowed = true;
    sizes.windowStart = band[0];
    sizes.causal = band[1] < sizes.keys;
    sizes.diagonal = band[1];
    check(sizes);
  }
}

TEST_F(AttentionTest, windows_in_packed_rows) {
  AttentionSizes sizes = attentionSizes(2, 1, 150, 150, 4);
  sizes.causal = sizes.windowed = true;
  sizes.windowStart = -17;
  sizes.mask = {2, 150, 2};
  AttentionCase c(sizes);
  c.pack(45);
  check(c);
}

// Padding on either side leaves queries whose whole window is hidden.
TEST_F(AttentionTest, windows_with_padding) {
  for (float fill : {kLowest, -INFINITY})
    for (float outside : {fill, -INFINITY}) {
      AttentionSizes sizes = attentionSizes(2, 1, 140, 140, 4);
      sizes.causal = sizes.windowed = true;
      sizes.windowStart = -11;
      sizes.outside = outside;
      sizes.mask = {2, 1, 1, 140};
      AttentionCase c(sizes);
      c.hide(fill,
             [](const Dims &i) { return i[0] == 0 ? i[3] >= 120 : i[3] < 7; });
      check(c);
    }
}

TEST_F(AttentionTest, skips_the_blocks_outside_the_window) {
  for (float outside : {kLowest, -INFINITY}) {
    AttentionSizes sizes = attentionSizes(1, 1, 192, 192, 4);
    sizes.causal = sizes.windowed = true;
    sizes.windowStart = -30;
    sizes.outside = outside;
    AttentionCase c(sizes);
    AttentionCase poisoned = c;
    poisoned.operands.set(c.qkv[2].strides.offset, NAN);
    c.run(device, stream);
    poisoned.run(device, stream);
    auto lastBlockOf = [&](const Doubles &all) {
      return Doubles(all.end() - 64 * sizes.depth, all.end());
    };
    EXPECT_EQ(lastBlockOf(c.out[0].in(poisoned.y)),
              lastBlockOf(c.out[0].in(c.y)));
    for (std::size_t i = 0; i < 3; ++i)
      EXPECT_EQ(lastBlockOf(c.dqkv[i].in(poisoned.gradients)),
                lastBlockOf(c.dqkv[i].in(c.gradients)));
  }
}

TEST_F(AttentionTest, soft_capping) {
  for (DType type : {DType::f32, DType::bf16}) {
    AttentionSizes sizes = attentionSizes(1, 2, 70, 75, 8);
    sizes.type = type;
    sizes.softcap = 0.7f;
    check(sizes);
    sizes.causal = sizes.trainsBias = true;
    sizes.bias = {1, 2, 70, 75};
    sizes.mask = {1, 1, 1, 75};
    check(sizes);
  }
}

TEST_F(AttentionTest, sinks) {
  for (DType type : {DType::f32, DType::bf16})
    for (std::int64_t depth : {8, 12}) {
      AttentionSizes sizes = attentionSizes(2, 4, 70, 70, depth);
      sizes.type = type;
      sizes.keyHeads = 2;
      sizes.causal = true;
      sizes.mask = {2, 1, 1, 70};
      AttentionCase c(sizes);
      c.sinks = {1.5f, -INFINITY, -2.0f, 200.0f};
      // The first queries of a sample attend to their sink alone.
      c.hide(0.0f, [](const Dims &) { return true; });
      c.hide(-INFINITY, [](const Dims &i) { return i[3] < 3 * i[0]; });
      check(c);
    }
}

TEST_F(AttentionTest, gradient_of_a_shared_bias) {
  for (int axes = 0; axes < 4; ++axes) {
    AttentionSizes sizes = attentionSizes(3, 2, 66, 70, 4);
    sizes.keyHeads = axes < 2 ? 1 : 2;
    sizes.bias = {axes & 1 ? 3 : 1, axes & 2 ? 2 : 1, 66, 70};
    sizes.trainsBias = true;
    sizes.causal = sizes.windowed = axes == 2;
    sizes.windowStart = -1;
    AttentionCase c(sizes);
    c.dropout = {axes == 0 ? 0.2f : 0.0f, 1, c.scoreShape(), {0, 0, 0, 0}};
    check(c);
  }
}

// A rank may hold no sample, and still owes its part of the sum.
TEST_F(AttentionTest, bias_of_no_sample_has_the_gradient_zero) {
  AttentionSizes sizes = attentionSizes(0, 2, 5, 7, 4);
  sizes.bias = {1, 2, 5, 7};
  sizes.trainsBias = true;
  AttentionCase c(sizes);
  c.run(device, stream);
  EXPECT_EQ(c.dbias, Floats(70, 0.0f));
}

// There are more windows than runs of samples, and the first image is cut.
TEST_F(AttentionTest, shifted_windows) {
  AttentionSizes sizes = attentionSizes(35, 2, 9, 9, 4);
  sizes.bias = {1, 2, 9, 9};
  sizes.mask = {4, 1, 9, 9};
  sizes.trainsBias = sizes.maskRepeats = true;
  sizes.maskStart = 7;
  check(sizes);
}

TEST_F(AttentionTest, bias_of_queries_without_keys) {
  for (int variant = 0; variant < 4; ++variant) {
    AttentionSizes sizes = attentionSizes(2, 1, 70, 70, 8);
    // In 16 bits a GPU adds the part of these queries to what cuDNN found.
    sizes.type = variant & 2 ? DType::f16 : DType::f32;
    sizes.causal = sizes.trainsBias = true;
    sizes.outside = kLowest;
    sizes.maskReplacesBias = (variant & 1) != 0;
    sizes.bias = {1, 1, 70, 70};
    sizes.mask = {2, 1, 1, 70};
    AttentionCase c(sizes);
    c.hide(kLowest, [](const Dims &i) { return i[3] < 5 * i[0]; });
    check(c);
  }
}

TEST_F(AttentionTest, nan_stays_in_its_query) {
  for (DType type : {DType::f32, DType::bf16, DType::f16}) {
    AttentionSizes sizes = attentionSizes(1, 1, 3, 70, 3);
    sizes.type = type;
    AttentionCase c(sizes);
    c.operands.set(c.qkv[0].strides.offset + 4, NAN);
    c.run(device, stream);
    Doubles y = c.out[0].in(c.y), dq = c.dqkv[0].in(c.gradients);
    for (std::size_t i = 0; i < y.size(); ++i) {
      EXPECT_EQ(std::isnan(y[i]), i / 3 == 1) << i;
      EXPECT_EQ(std::isnan(dq[i]), i / 3 == 1) << i;
    }
  }
}

TEST_F(AttentionTest, dropout_is_that_of_dropout_mask) {
  AttentionSizes sizes = attentionSizes(2, 2, 70, 72, 4);
  sizes.keyHeads = 1;
  const AttentionDropout whole = {0.3f, 7, {2, 2, 70, 72}, {0, 0, 0, 0}};
  const AttentionDropout block = {0.5f, 9, {5, 3, 99, 77}, {3, 1, 20, 2}};
  for (const AttentionDropout &dropout :
       {whole, block, AttentionDropout{1.0f, 7, whole.global, whole.start}})
    for (bool causal : {false, true}) {
      sizes.causal = causal;
      AttentionCase c(sizes);
      c.dropout = dropout;
      c.draw = {0x123456789ABCDEF, 0x300000002, causal ? 0x500000003 : 0};
      check(c);
    }
}

TEST_F(AttentionTest, memory_is_linear_in_the_sequence) {
  auto bytes = [&](std::int64_t length) {
    AttentionSizes sizes = attentionSizes(1, 1, length, length, 64);
    HeadStrides rows = {0, 0, 0, 64};
    AttentionStrides strides = {rows, rows, rows, rows};
    return Attention(device, sizes, strides).workspaceBytes() +
           AttentionGrad(device, sizes, strides, strides).workspaceBytes();
  };
  EXPECT_LE(bytes(8192), 8 * bytes(1024));
}

#ifdef _OPENMP
TEST_F(AttentionTest, same_bits_on_any_number_of_threads) {
  int before = omp_get_max_threads();
  for (std::int64_t batch : {1, 2, 4}) {
    AttentionSizes sizes = attentionSizes(batch, 2, 200, 230, 16);
    sizes.keyHeads = 1;
    sizes.causal = batch == 1;
    sizes.mask = batch == 2 ? Dims{batch, 200, 2} : Dims{batch, 1, 1, 230};
    sizes.trainsBias = batch > 1;
    if (sizes.trainsBias)
      sizes.bias = {1, batch / 2, 200, 230};
    AttentionCase one(sizes);
    if (batch == 2)
      one.pack(75);
    else
      one.hide(kLowest, [](const Dims &i) { return i[3] >= 60 && i[3] < 130; });
    one.dropout = {0.1f, 1, one.scoreShape(), {0, 0, 0, 0}};
    AttentionCase three = one;
    omp_set_num_threads(1);
    one.run(device, stream);
    omp_set_num_threads(3);
    check(three);
    EXPECT_TRUE(one.y == three.y);
    EXPECT_TRUE(one.gradients == three.gradients);
    EXPECT_EQ(one.statistics, three.statistics);
    EXPECT_EQ(one.dbias, three.dbias);
  }
  omp_set_num_threads(before);
}
#endif

TEST_F(AttentionTest, refuses_what_does_not_fit) {
  const AttentionCase good(attentionSizes(2, 4, 3, 5, 8));
  auto refusal = [&](const AttentionSizes &sizes,
                     const AttentionDropout &dropout = {},
                     const AttentionStrides *gradients = nullptr) {
    try {
      if (gradients)
        AttentionGrad(device, sizes, good.strides(), *gradients, dropout);
      else
        Attention(device, sizes, good.strides(), dropout);
    } catch (const Error &error) {
      return std::string(error.what());
    }
    return std::string("accepted");
  };
  auto with = [&](auto member, auto value) {
    AttentionSizes sizes = good.sizes;
    sizes.*member = value;
    return refusal(sizes);
  };
  EXPECT_EQ(with(&AttentionSizes::keys, -1),
            "attention: found the shape [2, 4, -1, 8], expected no negative "
            "size");
  for (int keyHeads : {0, 3, 8})
    EXPECT_EQ(with(&AttentionSizes::keyHeads, keyHeads),
              "attention: found 4 query heads, expected a multiple of the " +
                  std::to_string(keyHeads) + " key heads");
  EXPECT_EQ(with(&AttentionSizes::type, DType::f64),
            "attention: found elements of f64, expected f32, bf16 or f16");
  EXPECT_EQ(with(&AttentionSizes::scale, INFINITY),
            "attention: found the scale inf, expected a finite number");
  for (const Dims &mask : {Dims{3, 5}, Dims{2, 2, 3, 5}})
    EXPECT_EQ(with(&AttentionSizes::mask, mask),
              "attention: found a mask of " + toString(mask) +
                  ", expected [2, 4, 3, 5], where any size may be 1 instead");
  for (const Dims &mask : {Dims{2, 3, 1}, Dims{4, 3, 2}, Dims{2, 5, 2}})
    EXPECT_EQ(with(&AttentionSizes::mask, mask),
              "attention: found margins of " + toString(mask) +
                  ", expected [2, 3, 2], where the first two sizes may be 1 "
                  "instead");
  EXPECT_EQ(with(&AttentionSizes::bias, Dims{2, 4, 1, 5}),
            "attention: found a bias of [2, 4, 1, 5], expected [2, 4, 3, 5], "
            "where the first two sizes may be 1 instead");
  EXPECT_EQ(with(&AttentionSizes::softcap, -1.0f),
            "attention: found the soft cap -1.000000, expected 0 or a positive "
            "finite number");
  EXPECT_EQ(with(&AttentionSizes::outside, -1.0f),
            "attention: found -1.000000 outside the band, expected -infinity "
            "or, without margins, at most -1e30");
  EXPECT_EQ(
      with(&AttentionSizes::maskRepeats, true),
      "attention: found a mask of [] that repeats from sample 0, expected "
      "four sizes, a period and no negative start");
  EXPECT_EQ(refusal(good.sizes, {0.5f, 0, {2, 4, 3, 5}, {1, 0, 0, 0}}),
            "attention: the block [2, 4, 3, 5] at [1, 0, 0, 0] leaves the "
            "tensor [2, 4, 3, 5]");
  EXPECT_EQ(refusal(good.sizes, {1.5f, 0, {2, 4, 3, 5}, {0, 0, 0, 0}}),
            "dropout_mask: found the ratio 1.500000, expected a number in "
            "[0, 1]");
  AttentionStrides gradients = good.gradientStrides();
  EXPECT_EQ(refusal(good.sizes, {}, &gradients), "accepted");
  gradients.k = {};
  EXPECT_EQ(refusal(good.sizes, {}, &gradients),
            "attention_grad: found the strides [0, 0, 0] for dk of "
            "[2, 4, 5, 8], expected rows that do not overlap");
}

} // namespace
