//===- ConvTest.cpp - Convolutions against loops in double ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// All three passes over a grid of windows, groups and ranks.
//
//===----------------------------------------------------------------------===//

#include "Halves.h"
#include "KernelTesting.h"

#ifdef PARTITA_TEST_CUDA
#include "base/Routes.h"
#include "kernels/cuda/ConvTiles.h"
#endif

using namespace partita;
using namespace partita::testing;

namespace {

/// A convolution from its definition.
class Reference {
public:
  explicit Reference(const ConvSizes &sizes) : sizes(sizes) {
    Dims out = sizes.out();
    x = {sizes.batch, sizes.inChannels};
    x.insert(x.end(), sizes.in.begin(), sizes.in.end());
    w = {sizes.outChannels, sizes.inChannels / sizes.groups};
    w.insert(w.end(), sizes.kernel.begin(), sizes.kernel.end());
    y = {sizes.batch, sizes.outChannels};
    y.insert(y.end(), out.begin(), out.end());
  }

  /// Calls visit(x position, w position, y position) for every product.
  template <typename Visit> void forEachTerm(const Visit &visit) const {
    std::int64_t inPerGroup = sizes.inChannels / sizes.groups;
    std::int64_t outPerGroup = sizes.outChannels / sizes.groups;
    std::size_t inCells = countOf(sizes.in), taps = countOf(sizes.kernel);
    Dims out = sizes.out();
    std::size_t outCells = countOf(out);
    forEachIndex(out, [&](const Dims &at) {
      forEachIndex(sizes.kernel, [&](const Dims &tap) {
        Dims from;
        for (std::size_t i = 0; i < sizes.in.size(); ++i) {
          std::int64_t cell = at[i] * sizes.strides[i] +
                              tap[i] * sizes.dilations[i] - sizes.padLow[i];
          // Negative pads crop: cells beyond them count as padding.
          if (cell < 0 || cell >= sizes.in[i])
            return;
          from.push_back(cell);
        }
        std::size_t inX = positionOf(from, sizes.in), inY = positionOf(at, out);
        std::size_t inW = positionOf(tap, sizes.kernel);
        for (std::int64_t n = 0; n < sizes.batch; ++n)
          for (std::int64_t o = 0; o < sizes.outChannels; ++o) {
            std::int64_t first =
                n * sizes.inChannels + o / outPerGroup * inPerGroup;
            for (std::int64_t c = 0; c < inPerGroup; ++c)
              visit((first + c) * inCells + inX,
                    (o * inPerGroup + c) * taps + inW,
                    (n * sizes.outChannels + o) * outCells + inY);
          }
      });
    });
  }

  Doubles withBias(Doubles ys, const Floats &bias) const {
    std::size_t cells = countOf(sizes.out());
    for (std::size_t i = 0; i < ys.size(); ++i)
      ys[i] += bias[i / cells % sizes.outChannels];
    return ys;
  }

  Doubles forward(const Doubles &xs, const Doubles &ws) const {
    Doubles ys(countOf(y));
    forEachTerm([&](auto i, auto j, auto k) { ys[k] += xs[i] * ws[j]; });
    return ys;
  }
  Doubles inputGrad(const Doubles &dys, const Doubles &ws) const {
    Doubles dxs(countOf(x));
    forEachTerm([&](auto i, auto j, auto k) { dxs[i] += dys[k] * ws[j]; });
    return dxs;
  }
  Doubles filterGrad(const Doubles &xs, const Doubles &dys) const {
    Doubles dws(countOf(w));
    forEachTerm([&](auto i, auto j, auto k) { dws[j] += xs[i] * dys[k]; });
    return dws;
  }

  ConvSizes sizes;
  Dims x, w, y;
};

class Conv : public KernelTest {
protected:
  /// Runs and compares the three passes in both layouts and all types.
  void check(const ConvSizes &sizes, double tolerance = 2e-6) {
    Reference reference(sizes);
    SCOPED_TRACE("x " + toString(reference.x) + " w " + toString(reference.w) +
                 " strides " + toString(sizes.strides) + " dilations " +
                 toString(sizes.dilations) + " pads " + toString(sizes.padLow) +
                 toString(sizes.padHigh));
    Floats x = randomFloats(countOf(reference.x), 1);
    Floats w = randomFloats(countOf(reference.w), 2);
    Floats bias = randomFloats(sizes.outChannels, 3);
    Floats dy = randomFloats(countOf(reference.y), 4);
    checkFloats(reference, x, w, bias, dy, tolerance);
    forEachHalf([&](auto half) {
      checkHalves<decltype(half)>(reference, x, w, bias, dy, tolerance);
    });
  }

  /// Twice each, so that what one call leaves in the workspace meets the next.
  void checkFloats(const Reference &reference, const Floats &xs,
                   const Floats &w, const Floats &bias, const Floats &dys,
                   double tolerance) {
    Doubles ys = reference.forward(toDoubles(xs), toDoubles(w));
    Doubles dxs = reference.inputGrad(toDoubles(dys), toDoubles(w));
    Doubles dws = reference.filterGrad(toDoubles(xs), toDoubles(dys));
    for (bool last : {false, true}) {
      SCOPED_TRACE(last ? "channels last" : "channels first");
      ConvSizes sizes = last ? channelsLast(reference.sizes) : reference.sizes;
      Floats x = stored(xs, reference.x, last),
             dy = stored(dys, reference.y, last);
      ConvForward forward(device, sizes, /*bias=*/false);
      ConvForward forwardBias(device, sizes, /*bias=*/true);
      ConvInputGrad inputGrad(device, sizes);
      ConvFilterGrad filterGrad(device, sizes);
      for (int round = 0; round < 2; ++round) {
        Output y(ys.size()), yBias(ys.size()), dx(x.size()), dw(w.size());
        forward(stream, x.data(), w.data(), nullptr, y.data());
        inputGrad(stream, dy.data(), w.data(), dx.data());
        forwardBias(stream, x.data(), w.data(), bias.data(), yBias.data());
        filterGrad(stream, x.data(), dy.data(), dw.data());
        expectClose(y.get(), stored(ys, reference.y, last), tolerance);
        expectClose(yBias.get(),
                    stored(reference.withBias(ys, bias), reference.y, last),
                    tolerance);
        expectClose(dx.get(), stored(dxs, reference.x, last), tolerance);
        expectClose(dw.get(), dws, tolerance);
      }
    }
  }

  /// The same with factors of 16 bits. cuDNN rounds all sums to these, too,
  /// before a bias is added.
  template <typename Half>
  void checkHalves(const Reference &reference, const Floats &xFloats,
                   const Floats &wFloats, const Floats &bias,
                   const Floats &dyFloats, double tolerance) {
    constexpr DType type = HalfType<Half>::type;
    constexpr double rounding = HalfType<Half>::step / 2;
    Halves<Half> xs(xFloats), w(wFloats), dys(dyFloats);
    Doubles ys = reference.withBias(reference.forward(xs.exact, w.exact), bias);
    Doubles dxs = reference.inputGrad(dys.exact, w.exact);
    Doubles dws = reference.filterGrad(xs.exact, dys.exact);
    for (bool last : {false, true}) {
      SCOPED_TRACE(std::string(nameOf(type)) + (last ? ", channels last" : ""));
      ConvSizes sizes = last ? channelsLast(reference.sizes) : reference.sizes;
      auto x = stored(xs.data, reference.x, last),
           dy = stored(dys.data, reference.y, last);
      for (DType result : {DType::f32, type}) {
        SCOPED_TRACE(std::string("to ") + nameOf(result));
        TypedOutput<Half> y(dy.size(), result), dx(x.size(), result);
        HalfConvForward(device, sizes, /*bias=*/true, type, result)(
            stream, x.data(), w.data.data(), bias.data(), y.data());
        HalfConvInputGrad(device, sizes, type,
                          result)(stream, dy.data(), w.data.data(), dx.data());
        bool rounds = result == type;
        expectClose(y.get(), stored(ys, reference.y, last),
                    tolerance + (kIsGpu + rounds) * rounding);
        expectClose(dx.get(), stored(dxs, reference.x, last),
                    tolerance + (kIsGpu || rounds) * rounding);
      }
      Output dw(dws.size());
      HalfConvFilterGrad(device, sizes, type)(stream, x.data(), dy.data(),
                                              dw.data());
      expectClose(dw.get(), dws, tolerance + kIsGpu * rounding);
    }
  }
};

TEST_F(Conv, kernels_strides_dilations) {
  for (std::int64_t kernel = 1; kernel <= 7; ++kernel)
    for (std::int64_t stride = 1; stride <= 3; ++stride)
      for (std::int64_t dilation = 1; dilation <= 3; ++dilation) {
        std::int64_t reach = dilation * (kernel - 1);
        std::int64_t pad = reach / 2;
        std::int64_t size = std::max<std::int64_t>(9, reach - pad + 3);
        for (std::int64_t channels : {3, 5})
          check(convSizes({2, channels, size, size + 1},
                          {4, channels, kernel, kernel}, {stride, stride},
                          {dilation, dilation}, {pad, pad, pad, pad}));
      }
}

TEST_F(Conv, a09_asymmetric_pads) {
  check(convSizes({1, 1, 4, 4}, {1, 1, 2, 2}, {1, 1}, {1, 1}, {0, 0, 1, 1}));
  check(convSizes({2, 5, 7, 6}, {3, 5, 3, 2}, {2, 1}, {1, 2}, {0, 1, 2, 3}));
  check(convSizes({2, 2, 5, 8}, {7, 2, 3, 5}, {1, 3}, {1, 1}, {3, 0, 0, 4}));
}

TEST_F(Conv, pads_larger_than_the_kernel) {
  check(convSizes({1, 2, 3, 3}, {2, 2, 2, 2}, {1, 1}, {1, 1}, {4, 3, 2, 5}));
}

TEST_F(Conv, negative_pads_crop) {
  check(convSizes({2, 3, 9, 8}, {4, 3, 3, 3}, {1, 1}, {1, 1}, {-2, 0, 0, 1}));
  check(convSizes({1, 4, 9, 9}, {4, 2, 3, 3}, {2, 1}, {1, 2}, {-1, 1, 1, 0},
                  /*groups=*/2));
}

#ifdef PARTITA_TEST_CUDA
class ConvByLoops : public Conv {
protected:
  ConvByLoops() { avoidedRoutes().set(std::size_t(Route::convCudnn)); }
  ~ConvByLoops() override { avoidedRoutes().reset(); }
};

TEST_F(ConvByLoops, filter_gradients_of_many_terms) {
  check(convSizes({3, 2, 9, 7}, {3, 2, 3, 2}, {1, 1}, {}, {1, 0, 1, 0}));
  // These sums are cut into parts.
  check(convSizes({2, 1, 16501}, {1, 1, 2}, {1}, {}, {0, 0}));
}

class TiledConv : public Conv {
protected:
  ~TiledConv() override { kernels::convLimits() = {}; }

  std::vector<kernels::ConvTile> tilesOf(const ConvSizes &sizes, DType result) {
    return kernels::planTiles(
        kernels::presentGpu(device),
        {sizes, kernels::ConvPass::forward, false, DType::bf16, result});
  }
};

TEST_F(TiledConv, tiles_of_samples_and_rows_give_the_whole) {
  for (std::int64_t elements : {1, 70, 400}) {
    kernels::convLimits().elements = elements;
    check(convSizes({3, 8, 7, 4}, {8, 8, 3, 3}, {1, 1}, {1, 1}, {1, 1, 1, 1}));
    check(convSizes({2, 3, 11, 3}, {2, 3, 3, 2}, {2, 1}, {2, 1}, {3, 0, 0, 1}));
    check(convSizes({1, 2, 13}, {3, 2, 2}, {3}, {1}, {0, 1}));
    check(convSizes({1, 4, 9, 3, 2}, {4, 2, 2, 1, 2}, {1, 1, 1}, {1, 1, 1},
                    {4, 0, 0, -2, 0, 1}, /*groups=*/2));
    check(convSizes({1, 2, 9, 4}, {3, 2, 3, 3}, {2, 1}, {1, 1}, {-2, 1, 4, 1}));
  }
}

TEST_F(TiledConv, copies_stay_within_their_limit) {
  const ConvSizes volume = channelsLast(convSizes(
      {1, 32, 512, 512, 512}, {32, 32, 3, 3, 3}, {}, {}, {1, 1, 1, 1, 1, 1}));
  // Used in place, 2^32 elements only have to be cut below 2^31.
  EXPECT_EQ(tilesOf(volume, DType::bf16).size(), 3u);
  for (const kernels::ConvTile &tile : tilesOf(volume, DType::f32)) {
    EXPECT_TRUE(tile.cudnn);
    EXPECT_FALSE(tile.operands[0].isStaged);
    EXPECT_LE(tile.bytesOf(2), kernels::convLimits().stagedBytes);
  }
}

TEST_F(TiledConv, images_may_lie_anywhere) {
  const ConvSizes sizes = convSizes({1, 2, 5, 4}, {3, 2, 3, 3});
  const Reference reference(sizes);
  const Floats x = randomFloats(1 + 40, 1), w = randomFloats(1 + 54, 2);
  Floats y(1 + 18);
  ConvForward(device, sizes, /*bias=*/false)(stream, x.data() + 1, w.data() + 1,
                                             nullptr, y.data() + 1);
  expectClose(
      {y.begin() + 1, y.end()},
      reference.forward({x.begin() + 1, x.end()}, {w.begin() + 1, w.end()}));
}
#endif

TEST_F(Conv, groups) {
  check(convSizes({2, 4, 6, 5}, {6, 2, 3, 3}, {1, 1}, {1, 1}, {1, 1, 1, 1}, 2));
  check(convSizes({2, 9, 6, 5}, {6, 3, 3, 3}, {2, 1}, {1, 1}, {1, 0, 1, 1}, 3));
  check(convSizes({1, 48, 5, 5}, {32, 24, 3, 3}, {}, {}, {1, 1, 1, 1}, 2));
}

TEST_F(Conv, depthwise) {
  check(convSizes({2, 5, 7, 7}, {5, 1, 3, 3}, {1, 1}, {1, 1}, {1, 1, 1, 1}, 5));
  check(convSizes({2, 32, 8, 8}, {32, 1, 3, 3}, {2, 2}, {}, {1, 1, 1, 1}, 32));
  check(convSizes({1, 4, 9, 6}, {12, 1, 5, 3}, {1, 2}, {2, 1}, {4, 1, 4, 1},
                  /*groups=*/4));
}

TEST_F(Conv, depthwise_with_whole_vectors_of_channels) {
  for (std::int64_t kernel = 1; kernel <= 7; ++kernel)
    for (std::int64_t stride : {1, 2}) {
      std::int64_t pad = kernel / 2;
      check(convSizes({2, 19, 8, 17}, {19, 1, kernel, kernel}, {stride, stride},
                      {}, {pad, pad, pad, pad}, 19));
    }
  check(
      convSizes({1, 16, 9, 12}, {16, 1, 2, 3}, {3, 2}, {}, {-1, -3, 4, 5}, 16));
  check(
      convSizes({1, 16, 9, 12}, {16, 1, 3, 5}, {2, 1}, {}, {5, 6, -2, -1}, 16));
  check(convSizes({2, 24, 20}, {24, 1, 4}, {}, {}, {3, 0}, 24));
  // Several strips of channels, and several parts of a filter gradient.
  check(convSizes({1, 200, 3, 7}, {200, 1, 7, 7}, {}, {}, {3, 3, 3, 3}, 200));
  check(convSizes({3, 16, 15, 18}, {16, 1, 3, 3}, {}, {}, {1, 1, 1, 1}, 16));
}

TEST_F(Conv, pointwise) {
  check(convSizes({2, 24, 5, 7}, {40, 24, 1, 1}));
  check(convSizes({3, 5, 1, 1}, {1, 5, 1, 1}));
  check(convSizes({2, 1, 3, 2, 2}, {3, 1, 1, 1, 1}));
}

TEST_F(Conv, wide_3x3) {
  // With channels last a cpu uses Winograd's transforms, which round, too.
  constexpr double kTolerance = 4e-6;
  // More filters than tiles, and whole tiles.
  check(convSizes({4, 64, 8, 8}, {96, 64, 3, 3}, {}, {}, {1, 1, 1, 1}),
        kTolerance);
  // Tiles that hang over, pads that differ or crop.
  check(convSizes({3, 128, 9, 10}, {32, 128, 3, 3}, {}, {}, {-1, 3, 1, 0}),
        kTolerance);
  // More tiles than filters, in several chunks.
  check(convSizes({3, 64, 27, 26}, {64, 64, 3, 3}, {}, {}, {1, 0, 1, 2}),
        kTolerance);
  // These channels end inside a vector, a register tile or a panel.
  for (auto [inputs, outputs] : {std::pair(26, 37), {72, 24}, {13, 81}})
    check(convSizes({3, inputs, 12, 15}, {outputs, inputs, 3, 3}, {}, {},
                    {1, 1, 1, 1}),
          kTolerance);
  // A group must neither read nor write the channels of the next.
  for (std::int64_t size : {8, 25})
    check(convSizes({4, 3 * 27, size, size}, {3 * 34, 27, 3, 3}, {}, {},
                    {1, 1, 1, 1}, 3),
          kTolerance);
}

TEST_F(Conv, narrow_groups) {
  constexpr double kOfWinograd = 4e-6;
  const Dims pads = {1, 1, 1, 1};
  check(convSizes({4, 32, 8, 8}, {32, 4, 3, 3}, {}, {}, pads, 8), kOfWinograd);
  check(convSizes({2, 24, 9, 7}, {48, 3, 3, 3}, {2, 2}, {}, pads, 8));
  check(convSizes({2, 16, 9, 9}, {32, 1, 7, 7}, {2, 2}, {}, pads, 16));
  check(convSizes({2, 16, 11}, {8, 2, 1}, {}, {}, {}, 8));
}

TEST_F(Conv, long_filters_in_groups) {
  check(convSizes({2, 4 * 33, 140}, {4 * 35, 33, 16}, {}, {}, {8, 8}, 4));
  // The signal is shorter than a filter, or is cropped and padded beyond one.
  check(convSizes({3, 128, 5}, {128, 32, 19}, {}, {}, {9, 9}, 4));
  check(convSizes({1, 128, 30}, {128, 32, 17}, {}, {}, {-2, 20}, 4));
  // The channels of a group fill only a part of a vector.
  check(convSizes({2, 4 * 9, 21}, {4 * 8, 9, 16}, {}, {}, {8, 8}, 4));
}

TEST_F(Conv, depthwise_with_wide_filters) {
  for (auto [width, stride] : {std::pair(7, 2), {9, 1}, {9, 2}, {11, 1}})
    check(convSizes({2, 19, 9, 33}, {19, 1, 3, width}, {stride, stride}, {},
                    {1, 4, 1, 3}, 19));
}

TEST_F(Conv, strided_with_many_filters) {
  check(convSizes({3, 3, 40, 44}, {40, 3, 7, 7}, {2, 2}, {}, {3, 3, 3, 3}));
  check(
      convSizes({3, 40, 23, 25}, {32, 40, 3, 3}, {2, 2}, {2, 1}, {1, 4, 0, 1}));
  check(convSizes({2, 8, 7, 7}, {48, 8, 1, 1}, {2, 2}));
  check(convSizes({2, 33, 41}, {34, 33, 3}, {2}, {2}, {3, 1}));
}

#ifdef PARTITA_TEST_CUDA
TEST_F(Conv, images_with_channels_last_are_not_copied) {
  constexpr DType kHalf = DType::bf16;
  for (std::int64_t channels : {3, 16}) {
    ConvSizes sizes = channelsLast(convSizes(
        {4, channels, 64, 64}, {16, channels, 3, 3}, {2, 2}, {}, {1, 1, 1, 1}));
    // The smallest of x and y in 16 bits; cuDNN's own workspace is smaller.
    std::size_t image = 4 * 3 * 64 * 64 * 2;
    EXPECT_LT(ConvForward(device, sizes, /*bias=*/true).workspaceBytes(),
              image);
    EXPECT_LT(ConvInputGrad(device, sizes).workspaceBytes(), image);
    EXPECT_LT(ConvFilterGrad(device, sizes).workspaceBytes(), image);
    EXPECT_LT(HalfConvForward(device, sizes, /*bias=*/true, kHalf, kHalf)
                  .workspaceBytes(),
              image);
    EXPECT_LT(HalfConvInputGrad(device, sizes, kHalf, kHalf).workspaceBytes(),
              image);
    EXPECT_LT(HalfConvFilterGrad(device, sizes, kHalf).workspaceBytes(), image);
  }
}
#else
TEST(Bfloat16, rounds_to_even_and_keeps_nan) {
  auto rounded = [](std::uint32_t word) {
    float value;
    std::memcpy(&value, &word, sizeof(value));
    return bfloat16(value);
  };
  EXPECT_EQ(rounded(0x3F808000).bits, 0x3F80);
  EXPECT_EQ(rounded(0x3F808001).bits, 0x3F81);
  EXPECT_EQ(rounded(0xBF818000).bits, 0xBF82);
  EXPECT_EQ(rounded(0x7F7FFFFF).bits, 0x7F80);
  EXPECT_EQ(rounded(0xFF800000).bits, 0xFF80);
  for (std::uint32_t word : {0x7F800001u, 0x7FFFFFFFu, 0xFFFFFFFFu})
    EXPECT_TRUE(std::isnan(float(rounded(word))));
}
#endif

TEST_F(Conv, types_without_kernels_are_refused) {
  ConvSizes sizes = convSizes({1, 3, 8, 8}, {4, 3, 3, 3});
  EXPECT_THROW(HalfConvInputGrad(device, sizes, DType::f32), Error);
  EXPECT_THROW(HalfConvInputGrad(device, sizes, DType::bf16, DType::f16),
               Error);
  EXPECT_THROW(
      HalfMatmul(device, {1, 2, 2, 2}, DType::bf16, Epilogue::none, DType::f64),
      Error);
  if (kIsGpu)
    return;
  try {
    HalfConvForward conv(device, sizes, /*bias=*/false, DType::f16);
    FAIL() << "accepted";
  } catch (const Error &error) {
    EXPECT_STREQ(error.what(), "conv: found factors of f16, expected bf16 on a "
                               "cpu; use --precision bf16 or fp32");
  }
}

TEST_F(Conv, whole_blocks_of_channels) {
  check(convSizes({2, 16, 5, 5}, {32, 16, 3, 3}, {}, {}, {1, 1, 1, 1}));
  check(convSizes({2, 32, 6, 6}, {16, 32, 1, 1}, {2, 2}));
  check(convSizes({2, 8, 8, 8}, {8, 8, 3, 3}, {}, {}, {1, 1, 1, 1}));
  check(convSizes({1, 24, 7, 7}, {40, 24, 3, 3}, {}, {}, {1, 1, 1, 1}));
}

TEST_F(Conv, layers_of_lenet5_and_resnet) {
  check(convSizes({4, 1, 28, 28}, {6, 1, 5, 5}, {}, {}, {2, 2, 2, 2}));
  check(convSizes({4, 6, 14, 14}, {16, 6, 5, 5}));
  check(convSizes({2, 3, 32, 32}, {8, 3, 7, 7}, {2, 2}, {}, {3, 3, 3, 3}));
  check(convSizes({2, 8, 8, 8}, {16, 8, 1, 1}, {2, 2}));
  check(convSizes({2, 16, 4, 4}, {32, 16, 3, 3}, {2, 2}, {}, {1, 1, 1, 1}));
}

TEST_F(Conv, few_channels) {
  for (std::int64_t out = 1; out <= 9; ++out)
    check(convSizes({2, 2, 6, 15}, {out, 2, 3, 3}, {}, {}, {1, 1, 1, 1}));
  check(convSizes({1, 1, 5, 40}, {7, 1, 3, 5}, {1, 3}, {2, 1}, {2, 7, 0, 4}));
  check(convSizes({2, 4, 9, 70}, {3, 4, 2, 4}, {2, 2}, {1, 3}, {0, 3, 1, 5}));
  check(convSizes({1, 3, 4, 33}, {11, 3, 1, 1}, {2, 2}));
  check(convSizes({1, 1, 3, 16}, {1, 1, 1, 1}));
}

TEST_F(Conv, one_dimension) {
  check(convSizes({2, 1, 40}, {4, 1, 5}, {1}, {2}, {4, 4}));
  check(convSizes({2, 3, 11}, {4, 3, 3}, {2}, {1}, {1, 2}));
  check(convSizes({2, 4, 16}, {4, 1, 5}, {1}, {3}, {6, 6}, 4));
}

TEST_F(Conv, three_dimensions) {
  check(convSizes({2, 5, 5, 6, 7}, {3, 5, 3, 2, 3}, {2, 1, 2}, {1, 2, 1},
                  {1, 0, 2, 1, 1, 0}));
  check(convSizes({2, 2, 5, 6, 7}, {3, 2, 3, 2, 3}, {2, 1, 2}, {1, 2, 1},
                  {1, 0, 2, 1, 1, 0}));
  check(convSizes({1, 4, 4, 4, 4}, {4, 1, 3, 3, 3}, {}, {}, {1, 1, 1, 1, 1, 1},
                  /*groups=*/4));
}

TEST_F(Conv, empty) {
  check(convSizes({0, 3, 8, 8}, {4, 3, 3, 3}));
  // The kernel does not fit: no outputs.
  check(convSizes({2, 3, 2, 8}, {4, 3, 3, 3}));
}

TEST_F(Conv, filter_gradient_over_no_samples_is_zero) {
  ConvFilterGrad kernel(device, convSizes({0, 3, 8, 8}, {4, 3, 3, 3}));
  Output dw(4 * 3 * 3 * 3);
  kernel(stream, nullptr, nullptr, dw.data());
  expectClose(dw.get(), Doubles(4 * 3 * 3 * 3, 0.0), 0.0);
}

TEST_F(Conv, gradients_are_central_differences) {
  ConvSizes sizes =
      convSizes({2, 2, 5, 4}, {4, 1, 3, 2}, {2, 1}, {1, 2}, {1, 0, 0, 1}, 2);
  Reference reference(sizes);
  Doubles x = toDoubles(randomFloats(countOf(reference.x), 5));
  Doubles w = toDoubles(randomFloats(countOf(reference.w), 6));
  Floats dy = randomFloats(countOf(reference.y), 7);
  Floats xs(x.begin(), x.end()), ws(w.begin(), w.end());

  Output dx(x.size()), dw(w.size());
  ConvInputGrad(device, sizes)(stream, dy.data(), ws.data(), dx.data());
  ConvFilterGrad(device, sizes)(stream, xs.data(), dy.data(), dw.data());
  expectClose(dx.get(),
              centralDifferences(
                  [&](const Doubles &x) { return reference.forward(x, w); }, x,
                  toDoubles(dy)));
  expectClose(dw.get(),
              centralDifferences(
                  [&](const Doubles &w) { return reference.forward(x, w); }, w,
                  toDoubles(dy)));
}

TEST_F(Conv, calls_repeat_bit_for_bit) {
  ConvSizes sizes =
      convSizes({3, 6, 14, 14}, {16, 6, 5, 5}, {}, {}, {2, 2, 2, 2});
  Reference reference(sizes);
  Floats x = randomFloats(countOf(reference.x), 8);
  Floats dy = randomFloats(countOf(reference.y), 9);
  ConvFilterGrad kernel(device, sizes);
  Output first(countOf(reference.w)), second(countOf(reference.w));
  kernel(stream, x.data(), dy.data(), first.data());
  kernel(stream, x.data(), dy.data(), second.data());
  EXPECT_EQ(first.get(), second.get());
}

TEST_F(Conv, contradicting_sizes_are_refused) {
  EXPECT_THROW(convSizes({1, 3, 8, 8}, {4, 2, 3, 3}), Error);
  EXPECT_THROW(convSizes({1, 3, 8, 8}, {4, 3, 3}), Error);
  EXPECT_THROW(convSizes({1, 4, 8, 8}, {5, 2, 3, 3}, {}, {}, {}, 2), Error);
  EXPECT_THROW(convSizes({1, 3, 8, 8}, {4, 3, 3, 3}, {}, {}, {1, 1}), Error);
  EXPECT_THROW(convSizes({1, 3, 8, 8}, {4, 3, 3, 3}, {0, 1}), Error);
  try {
    convSizes({1, 3, 8, 8}, {4, 2, 3, 3});
    FAIL() << "accepted";
  } catch (const Error &error) {
    EXPECT_STREQ(error.what(), "conv: found 3 input channels, the filter "
                               "[4, 2, 3, 3] with 1 groups expects 2");
  }
}

//===----------------------------------------------------------------------===//
// Matrix products
//===----------------------------------------------------------------------===//

class Product : public KernelTest {
protected:
  void check(const MatmulSizes &sizes, Epilogue epilogue = Epilogue::none) {
    auto [batch, m, n, k, transA, transB, strideA, strideB, alpha, accumulate,
          tf32] = sizes;
    SCOPED_TRACE("batch " + std::to_string(batch) + " " + toString({m, n, k}) +
                 (transA ? " transA" : "") + (transB ? " transB" : ""));
    std::int64_t matricesA = strideA == 0 ? 1 : batch;
    std::int64_t matricesB = strideB == 0 ? 1 : batch;
    Floats a = randomFloats((matricesA - 1) * strideA + m * k, 1);
    Floats b = randomFloats((matricesB - 1) * strideB + k * n, 2);
    Floats bias = randomFloats(n, 3);
    Doubles expected(batch * m * n);
    // Numbers that 16 bits hold.
    Floats before;
    for (std::size_t i = 0; accumulate && i < expected.size(); ++i)
      before.push_back(static_cast<float>(i % 7) / 4);
    for (std::int64_t s = 0; s < batch; ++s)
      for (std::int64_t i = 0; i < m; ++i)
        for (std::int64_t j = 0; j < n; ++j) {
          double sum = 0.0;
          for (std::int64_t l = 0; l < k; ++l)
            sum += static_cast<double>(
                       a[s * strideA + (transA ? l * m + i : i * k + l)]) *
                   b[s * strideB + (transB ? j * k + l : l * n + j)];
          sum = sum * alpha + (accumulate ? before[(s * m + i) * n + j] : 0.0f);
          if (epilogue != Epilogue::none)
            sum += bias[j];
          if (epilogue == Epilogue::biasRelu)
            sum = std::max(sum, 0.0);
          expected[(s * m + i) * n + j] = sum;
        }
    Matmul kernel(device, sizes, epilogue);
    for (int round = 0; round < 2; ++round) {
      Output y(expected.size());
      std::copy(before.begin(), before.end(), y.data());
      if (epilogue == Epilogue::none)
        kernel(stream, a.data(), b.data(), y.data());
      else
        kernel(stream, a.data(), b.data(), bias.data(), y.data());
      expectClose(y.get(), expected);
    }
    if (epilogue == Epilogue::none)
      checkMicroBatches(sizes, a, b, expected, before);
    forEachHalf([&](auto half) {
      checkHalves<decltype(half)>(sizes, epilogue, a, b, bias, before);
    });
  }

  /// Micro-batch 0 replaces the NaN of a new output, and the next adds to it.
  void checkMicroBatches(const MatmulSizes &sizes, const Floats &a,
                         const Floats &b, Doubles expected,
                         const Floats &before) {
    Output y(expected.size());
    Matmul kernel(device, accumulating(sizes));
    for (std::int64_t microStep : {0, 1})
      kernel(stream, a.data(), b.data(), y.data(), storeOf(microStep));
    for (std::size_t i = 0; i < expected.size(); ++i)
      expected[i] = 2 * (expected[i] - (sizes.accumulate ? before[i] : 0.0f));
    expectClose(y.get(), expected);
  }

  /// Factors of 16 bits give what floats that are the same numbers give.
  template <typename Half>
  void checkHalves(const MatmulSizes &sizes, Epilogue epilogue,
                   const Floats &as, const Floats &bs, const Floats &bias,
                   const Floats &before) {
    constexpr DType type = HalfType<Half>::type;
    // A gpu rounds the bias or the sum before it adds them.
    double rounding =
        HalfType<Half>::step / (kIsGpu && epilogue != Epilogue::none ? 1 : 2);
    std::size_t count = sizes.batch * sizes.m * sizes.n;
    Halves<Half> a(as), b(bs), start(before);
    Floats exactA(a.exact.begin(), a.exact.end());
    Floats exactB(b.exact.begin(), b.exact.end());
    Output expected(count);
    std::copy(before.begin(), before.end(), expected.data());
    Matmul(device, sizes, epilogue)(stream, exactA.data(), exactB.data(),
                                    bias.data(), expected.data());
    for (DType result : {DType::f32, type}) {
      SCOPED_TRACE(std::string(nameOf(type)) + " to " + nameOf(result));
      TypedOutput<Half> y(count, result);
      if (result == type)
        std::copy(start.data.begin(), start.data.end(),
                  static_cast<Half *>(y.data()));
      else
        std::copy(before.begin(), before.end(), static_cast<float *>(y.data()));
      HalfMatmul(device, sizes, type, epilogue, result)(
          stream, a.data.data(), b.data.data(), bias.data(), y.data());
      expectClose(y.get(), toDoubles(expected.get()),
                  2e-6 + (result == type ? rounding : 0.0));
    }
  }
};

TEST_F(Product, long_sums_of_a_weight_gradient) {
  check({1, 256, 260, 256, true, false});
  check({1, 260, 256, 256, true, true, 0, 0, 0.5f, true}, Epilogue::bias);
}

TEST_F(Product, large_without_transposes) {
  check({1, 256, 260, 256}, Epilogue::biasRelu);
}

TEST_F(Product, added_to_the_result) {
  for (Epilogue epilogue : {Epilogue::none, Epilogue::bias})
    for (std::int64_t k : {0, 19})
      for (float alpha : {1.0f, 0.5f})
        check({1, 5, 17, k, false, true, 0, 0, alpha, true}, epilogue);
}

TEST_F(Product, sizes_and_transposes) {
  for (std::int64_t m : {1, 2, 5, 33})
    for (std::int64_t n : {1, 3, 17, 64})
      for (std::int64_t k : {1, 4, 19, 100})
        for (int trans = 0; trans < 4; ++trans)
          check({1, m, n, k, (trans & 1) != 0, (trans & 2) != 0, 0, 0, 1.0f});
}

TEST_F(Product, batches_and_broadcasts) {
  for (int trans = 0; trans < 4; ++trans) {
    bool a = (trans & 1) != 0, b = (trans & 2) != 0;
    check({3, 4, 5, 6, a, b, 24, 30, 1.0f});
    check({3, 4, 5, 6, a, b, 0, 30, 1.0f});
    check({3, 4, 5, 6, a, b, 24, 0, 1.0f});
    // Matrices further apart than they are large.
    check({2, 4, 5, 6, a, b, 40, 31, 0.5f});
    check({3, 1, 1, 6, a, b, 6, 6, 1.0f});
  }
}

TEST_F(Product, alpha) { check({2, 7, 9, 11, false, true, 77, 0, -0.125f}); }

TEST_F(Product, empty) {
  check({1, 4, 5, 0, false, false, 0, 0, 1.0f});
  check({1, 0, 5, 3, false, false, 0, 0, 1.0f});
  check({1, 4, 0, 3, true, false, 0, 0, 1.0f});
  check({0, 4, 5, 3, false, true, 12, 15, 1.0f});
}

TEST_F(Product, epilogues) {
  for (Epilogue epilogue : {Epilogue::bias, Epilogue::biasRelu}) {
    for (std::int64_t m : {1, 5, 33})
      for (std::int64_t n : {1, 3, 64})
        for (std::int64_t k : {1, 19, 100})
          for (int trans = 0; trans < 4; ++trans)
            check({1, m, n, k, (trans & 1) != 0, (trans & 2) != 0}, epilogue);
    check({3, 4, 5, 6, false, false, 24, 30}, epilogue);
    check({3, 4, 5, 6, false, true, 24, 0}, epilogue);
    check({3, 4, 5, 6, true, false, 24, 0, -0.5f}, epilogue);
    // Of a sum of nothing, and of nothing.
    check({2, 4, 5, 0, false, false, 0, 0}, epilogue);
    check({1, 0, 5, 3, false, false, 0, 0}, epilogue);
  }
}

TEST_F(Product, epilogues_keep_nan) {
  for (std::int64_t n : {3, 64}) {
    Floats a = {std::numeric_limits<float>::quiet_NaN(), 1, 1, 1};
    Floats b(2 * n, 1.0f), bias(n, -5.0f);
    Output y(2 * n);
    Matmul kernel(device, {1, 2, n, 2}, Epilogue::biasRelu);
    kernel(stream, a.data(), b.data(), bias.data(), y.data());
    Floats found = y.get();
    for (std::int64_t j = 0; j < n; ++j) {
      EXPECT_TRUE(std::isnan(found[j])) << "at " << j;
      EXPECT_EQ(found[n + j], 0.0f) << "at " << j;
    }
  }
}

} // namespace
