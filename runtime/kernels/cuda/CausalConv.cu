//===- CausalConv.cu - The short causal convolution -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A thread takes a run of tokens in a pack of channels. It keeps some tokens
// and those before them in registers, so that a usual filter loads each only
// once.
//
//===----------------------------------------------------------------------===//

#include "../SequenceSizes.h"
#include "KernelState.h"
#include "Packs.h"

using namespace partita;
using namespace partita::kernels;

namespace {

/// Divides each row into runs of `span` tokens.
struct TokenRuns {
  TokenRuns(const CausalConvSizes &sizes, std::int64_t span)
      : s(checkedSizes(sizes, /*hasF16=*/true)), span(span),
        perRow(static_cast<unsigned>((s.length + span - 1) / span)) {}

  std::int64_t count() const { return s.batch * perRow; }
  dim3 grid(int ofThread) const {
    return {static_cast<unsigned>(count()),
            cuda::blocksFor(s.channels / ofThread)};
  }
  __device__ std::int64_t row() const { return blockIdx.x / perRow; }
  __device__ std::int64_t first() const { return blockIdx.x % perRow * span; }
  __device__ static std::int64_t pack() {
    return blockIdx.y * blockDim.x + threadIdx.x;
  }

  CausalConvSizes s;
  std::int64_t span;
  unsigned perRow;
};

constexpr int kTokensAtOnce = 8, kLagsAtOnce = 4;
constexpr int kTokensRead = kTokensAtOnce + kLagsAtOnce - 1;

/// The thread's channels of `kTokens` tokens. Those outside the row are zeros.
template <int kTokens, typename T, int kCount> struct TokenPacks {
  __device__ TokenPacks(const TokenRuns &runs, const Pack<kCount, T> *x,
                        int first) {
    const std::int64_t pitch = runs.s.channels / kCount;
    std::int64_t offset =
        (runs.row() * runs.s.length + first) * pitch + TokenRuns::pack();
#pragma unroll
    for (int i = 0; i < kTokens; ++i, offset += pitch)
      if (unsigned(first + i) < unsigned(runs.s.length))
        at[i] = x[offset];
  }
  Pack<kCount, T> at[kTokens] = {};
};

/// How many tokens before it each of `kTokens` may read, or -1 behind the row.
template <int kTokens> struct TokenReaches {
  __device__ TokenReaches(const TokenRuns &runs, const std::int64_t *positions,
                          int first) {
#pragma unroll
    for (int i = 0; i < kTokens; ++i)
      at[i] = first + i < int(runs.s.length) ? first + i : -1;
    if (!positions)
      return;
#pragma unroll
    for (int i = 0; i < kTokens; ++i) {
      const std::int64_t position =
          positions[runs.row() * runs.s.length + (at[i] < 0 ? 0 : at[i])];
      if (position < at[i] && at[i] > 0)
        at[i] = position < 0 ? 0 : int(position);
    }
  }
  int at[kTokens];
};

template <typename T, int kCount, bool kTransposed>
__global__ void causalConvKernel(TokenRuns runs, const std::int64_t *positions,
                                 const Pack<kCount, T> *x, const float *w,
                                 Pack<kCount, T> *y) {
  const CausalConvSizes &s = runs.s;
  const std::int64_t c = TokenRuns::pack() * kCount;
  const int first = int(runs.first()), width = int(s.width);
  if (c >= s.channels)
    return;
  Pack<kCount> sums[kTokensAtOnce] = {};
#pragma unroll 1
  for (int least = 0; least < width; least += kLagsAtOnce) {
    const TokenPacks<kTokensRead, T, kCount> read(
        runs, x, kTransposed ? first + least : first - least - kLagsAtOnce + 1);
    const TokenReaches<kTokensRead> reaches(
        runs, positions, kTransposed ? first + least : first);
#pragma unroll
    for (int i = 0; i < kLagsAtOnce; ++i) {
      if (least + i >= width)
        break;
      Pack<kCount> weights;
#pragma unroll
      for (int k = 0; k < kCount; ++k)
        weights.at[k] = (w + c * width)[(k + 1) * width - 1 - least - i];
#pragma unroll
      for (int t = 0; t < kTokensAtOnce; ++t)
        if (least + i <= reaches.at[kTransposed ? t + i : t])
#pragma unroll
          for (int k = 0; k < kCount; ++k)
            sums[t].at[k] +=
                weights.at[k] *
                float(read.at[kTransposed ? t + i : t + kLagsAtOnce - 1 - i]
                          .at[k]);
    }
  }
  y += ((runs.row() * s.length + first) * s.channels + c) / kCount;
#pragma unroll
  for (int t = 0; t < kTokensAtOnce; ++t)
    if (first + t < int(s.length))
      y[t * (s.channels / kCount)] = packAs<T>(sums[t]);
}

/// Writes the filter's gradient of each run.
template <typename T, int kCount>
__global__ void causalFilterKernel(TokenRuns runs,
                                   const std::int64_t *positions,
                                   const Pack<kCount, T> *x,
                                   const Pack<kCount, T> *dy, float *parts) {
  const CausalConvSizes &s = runs.s;
  const std::int64_t c = TokenRuns::pack() * kCount;
  const int begin = int(runs.first()), end = begin + int(runs.span);
  for (int least = 0; c < s.channels && least < s.width; least += kLagsAtOnce) {
    Pack<kCount> sums[kLagsAtOnce] = {};
#pragma unroll 1
    for (int first = begin; first < end; first += kTokensAtOnce) {
      const TokenPacks<kTokensRead, T, kCount> read(
          runs, x, first - least - kLagsAtOnce + 1);
      const TokenPacks<kTokensAtOnce, T, kCount> gradients(runs, dy, first);
      const TokenReaches<kTokensAtOnce> reaches(runs, positions, first);
#pragma unroll
      for (int t = 0; t < kTokensAtOnce; ++t)
#pragma unroll
        for (int i = 0; i < kLagsAtOnce; ++i)
          if (least + i <= reaches.at[t])
#pragma unroll
            for (int k = 0; k < kCount; ++k)
              sums[i].at[k] += float(gradients.at[t].at[k]) *
                               float(read.at[t + kLagsAtOnce - 1 - i].at[k]);
    }
#pragma unroll
    for (int i = 0; i < kLagsAtOnce; ++i)
#pragma unroll
      for (int k = 0; k < kCount; ++k)
        if (least + i < s.width)
          parts[(blockIdx.x * s.channels + c + k + 1) * s.width - 1 - least -
                i] = sums[i].at[k];
  }
}

struct CausalConvState final : Kernel::State {
  CausalConvState(const CausalConvSizes &sizes, bool transposed)
      : runs(sizes, /*span=*/kTokensAtOnce), transposed(transposed) {}

  TokenRuns runs;
  bool transposed;
};

struct CausalFilterState final : Kernel::State {
  CausalFilterState(Device &device, const CausalConvSizes &sizes)
      : runs(sizes, spanOf(sizes)),
        sum(device, ReduceKind::sum,
            {runs.count(), sizes.channels * sizes.width}, {0}),
        partsAt(aligned(sum.workspaceBytes())) {
    workspace =
        partsAt + runs.count() * sizes.channels * sizes.width * sizeof(float);
  }

  /// Long runs leave less to add up, as long as there are enough of them.
  static std::int64_t spanOf(const CausalConvSizes &s) {
    return s.batch * s.length * s.channels < 1 << 25 ? 32 : 128;
  }

  TokenRuns runs;
  Reduce sum;
  std::size_t partsAt;
};

} // namespace

CausalConv::CausalConv(Device &, const CausalConvSizes &sizes, bool transposed)
    : Kernel(std::make_unique<CausalConvState>(sizes, transposed)) {}

void CausalConv::operator()(Stream &stream, const void *x, const float *w,
                            const std::int64_t *positions, void *y) const {
  const auto &conv = as<CausalConvState>(state);
  const CausalConvSizes &s = conv.runs.s;
  stream.run("causal_conv", [&] {
    withPacksOf(
        s.type, areFours(s.channels, {x, y}), [&](auto element, auto count) {
          using T = decltype(element);
          constexpr int kCount = decltype(count)::value;
          cuda::launch(conv.transposed ? causalConvKernel<T, kCount, true>
                                       : causalConvKernel<T, kCount, false>,
                       conv.runs.grid(kCount), cuda::kThreads, 0, stream,
                       conv.runs, positions,
                       static_cast<const Pack<kCount, T> *>(x), w,
                       static_cast<Pack<kCount, T> *>(y));
        });
  });
}

CausalConvFilterGrad::CausalConvFilterGrad(Device &device,
                                           const CausalConvSizes &sizes)
    : Kernel(reserved(device,
                      std::make_unique<CausalFilterState>(device, sizes))) {}

void CausalConvFilterGrad::operator()(Stream &stream, const void *x,
                                      const void *dy,
                                      const std::int64_t *positions,
                                      float *dw) const {
  const auto &grad = as<CausalFilterState>(state);
  const CausalConvSizes &s = grad.runs.s;
  auto *parts = reinterpret_cast<float *>(
      static_cast<char *>(workspace(stream, grad.workspace)) + grad.partsAt);
  stream.run("causal_conv_filter_grad", [&] {
    withPacksOf(
        s.type, areFours(s.channels, {x, dy}), [&](auto element, auto count) {
          using T = decltype(element);
          constexpr int kCount = decltype(count)::value;
          cuda::launch(causalFilterKernel<T, kCount>, grad.runs.grid(kCount),
                       cuda::kThreads, 0, stream, grad.runs, positions,
                       static_cast<const Pack<kCount, T> *>(x),
                       static_cast<const Pack<kCount, T> *>(dy), parts);
        });
  });
  grad.sum(stream, parts, dw);
}
