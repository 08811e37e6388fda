//===- PackedWeightsTest.cpp - Weights that are packed once ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A kernel that has kept a copy no longer reads the weight. So the tests
// overwrite the weight, which the runtime never does, and look at the result.
//
//===----------------------------------------------------------------------===//

#include "base/PackedWeights.h"
#include "KernelTesting.h"

#include <functional>

using namespace partita;
using namespace partita::testing;

namespace {

class Packing : public KernelTest {
protected:
  using Run = std::function<void(const float *weight, float *y)>;

  static Floats resultOf(const Run &run, const Floats &weight,
                         std::size_t count) {
    Output y(count);
    run(weight.data(), y.data());
    return y.get();
  }

  /// `run` is linear in its weight, and writes `count` floats.
  static void check(std::size_t weights, std::size_t count, const Run &run) {
    Floats first = randomFloats(weights, 1), second = randomFloats(weights, 2);
    Floats temporary = first;
    const Doubles ofFirst = toDoubles(resultOf(run, first, count));
    const Doubles ofSecond = toDoubles(resultOf(run, second, count));
    const std::vector<PackedWeights::Bytes> variables = {
        std::as_bytes(std::span(first)), std::as_bytes(std::span(second))};

    PackedWeights roomy(variables, 64 * weights), tight(variables, weights);
    for (PackedWeights *packed : {&roomy, &tight}) {
      const PackedWeights::Use use(*packed);
      expectClose(resultOf(run, first, count), ofFirst);
      expectClose(resultOf(run, second, count), ofSecond);
      expectClose(resultOf(run, temporary, count), ofFirst);
    }
    std::ranges::copy(second, first.begin());
    std::ranges::copy(second, temporary.begin());
    expectClose(resultOf(run, first, count), ofSecond);
    {
      const PackedWeights::Use use(tight);
      expectClose(resultOf(run, first, count), ofSecond);
    }
    const PackedWeights::Use use(roomy);
    expectClose(resultOf(run, temporary, count), ofSecond);
    expectClose(resultOf(run, second, count), ofSecond);
    // Without AVX-512, oneDNN may have no layout of its own.
#ifdef __x86_64__
    if (__builtin_cpu_supports("avx512f"))
      expectClose(resultOf(run, first, count), ofFirst);
#endif
  }
};

TEST_F(Packing, a_matmul_keeps_each_weight) {
  // The larger one is sgemm's otherwise.
  for (const std::int64_t m : {5, 1301})
    for (const bool isTransposed : {false, true}) {
      const std::int64_t n = 101, k = 131;
      const Floats a = randomFloats(m * k, 3), bias = randomFloats(n, 4);
      for (const float alpha : {1.0f, 0.5f}) {
        MatmulSizes sizes{1, m, n, k, /*transA=*/false, isTransposed};
        sizes.alpha = alpha;
        const Matmul matmul(device, sizes, Epilogue::biasRelu);
        check(k * n, m * n, [&](const float *weight, float *y) {
          matmul(stream, a.data(), weight, bias.data(), y);
        });
      }
    }
}

TEST_F(Packing, a_convolution_keeps_each_filter) {
  for (const bool channelsLast : {false, true}) {
    ConvSizes sizes;
    sizes.batch = 2;
    sizes.inChannels = 35;
    sizes.outChannels = 37;
    sizes.in = {9, 7};
    sizes.kernel = {3, 3};
    sizes.strides = {2, 2};
    sizes.dilations = sizes.padLow = sizes.padHigh = {1, 1};
    sizes.channelsLast = channelsLast;
    const Floats x = randomFloats(countOf({2, 35, 9, 7}), 3);
    const ConvForward conv(device, sizes, /*bias=*/false);
    check(countOf({37, 35, 3, 3}), countOf({2, 37, 5, 4}),
          [&](const float *weight, float *y) {
            conv(stream, x.data(), weight, nullptr, y);
          });
  }
}

} // namespace
