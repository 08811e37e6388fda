//===- CausalConv.cpp - The short causal convolution ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "../SequenceSizes.h"
#include "KernelState.h"

using namespace partita;
using namespace partita::kernels;

namespace {

/// A task takes this many channels of all tokens.
constexpr std::int64_t kStrip = 512;

struct CausalConvState final : Kernel::State {
  CausalConvState(const CausalConvSizes &sizes, bool transposed)
      : s(checkedSizes(sizes, /*hasF16=*/false)), transposed(transposed) {
    workspace = ThreadSpace::total(stripBytes());
  }

  std::size_t stripBytes() const { return s.width * kStrip * sizeof(double); }

  /// Calls visit(first channel, channels, scratch memory) on several threads.
  template <typename Visit> void forEachStrip(const Visit &visit) const {
    ThreadSpace space(stripBytes());
    parallelTasks(piecesOf(s.channels, kStrip), s.batch * s.length * s.channels,
                  [&](std::int64_t i, int thread) {
                    visit(i * kStrip, std::min(kStrip, s.channels - i * kStrip),
                          space.of(thread));
                  });
  }

  template <typename T>
  void convolve(const T *x, const float *w, CausalTaps taps, void *y) const {
    forEachStrip([&](std::int64_t first, std::int64_t count, float *byLag) {
      for (std::int64_t c = 0; c < count; ++c)
        for (std::int64_t lag = 0; lag < s.width; ++lag)
          byLag[lag * kStrip + c] = w[(first + c + 1) * s.width - 1 - lag];
      for (std::int64_t token = 0; token < s.batch * s.length; ++token) {
        std::int64_t row = token / s.length, t = token % s.length;
        float sums[kStrip] = {};
        for (std::int64_t lag = 0; lag < s.width; ++lag) {
          if (!taps.reads(row, transposed ? t + lag : t, lag))
            continue;
          const T *from =
              x + (transposed ? token + lag : token - lag) * s.channels + first;
          for (std::int64_t c = 0; c < count; ++c)
            sums[c] += byLag[lag * kStrip + c] * from[c];
        }
        T *to = static_cast<T *>(y) + token * s.channels + first;
        for (std::int64_t c = 0; c < count; ++c)
          to[c] = T(sums[c]);
      }
    });
  }

  template <typename T>
  void sumFilter(const T *x, const void *dy, CausalTaps taps, float *dw) const {
    forEachStrip([&](std::int64_t first, std::int64_t count, void *scratch) {
      auto *byLag = static_cast<double *>(scratch);
      std::fill_n(byLag, s.width * kStrip, 0.0);
      for (std::int64_t token = 0; token < s.batch * s.length; ++token) {
        std::int64_t row = token / s.length, t = token % s.length;
        const T *gradient =
            static_cast<const T *>(dy) + token * s.channels + first;
        for (std::int64_t lag = 0; lag < s.width && taps.reads(row, t, lag);
             ++lag) {
          const T *from = x + (token - lag) * s.channels + first;
          for (std::int64_t c = 0; c < count; ++c)
            byLag[lag * kStrip + c] += gradient[c] * from[c];
        }
      }
      for (std::int64_t c = 0; c < count; ++c)
        for (std::int64_t lag = 0; lag < s.width; ++lag)
          dw[(first + c + 1) * s.width - 1 - lag] =
              static_cast<float>(byLag[lag * kStrip + c]);
    });
  }

  CausalConvSizes s;
  bool transposed;
};

} // namespace

CausalConv::CausalConv(Device &, const CausalConvSizes &sizes, bool transposed)
    : Kernel(reserved(std::make_unique<CausalConvState>(sizes, transposed))) {}

void CausalConv::operator()(Stream &stream, const void *x, const float *w,
                            const std::int64_t *positions, void *y) const {
  const auto &conv = as<CausalConvState>(state);
  stream.run("causal_conv", [=, &conv] {
    withElements(conv.s.type, x, [&](const auto *typed) {
      conv.convolve(typed, w, {conv.s.length, positions}, y);
    });
  });
}

CausalConvFilterGrad::CausalConvFilterGrad(Device &,
                                           const CausalConvSizes &sizes)
    : Kernel(reserved(
          std::make_unique<CausalConvState>(sizes, /*transposed=*/false))) {}

void CausalConvFilterGrad::operator()(Stream &stream, const void *x,
                                      const void *dy,
                                      const std::int64_t *positions,
                                      float *dw) const {
  const auto &conv = as<CausalConvState>(state);
  stream.run("causal_conv_filter_grad", [=, &conv] {
    withElements(conv.s.type, x, [&](const auto *typed) {
      conv.sumFilter(typed, dy, {conv.s.length, positions}, dw);
    });
  });
}
