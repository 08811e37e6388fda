//===- CausalConv.cu - The short causal convolution -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A thread walks a run of tokens in one channel, so that the cache still holds
// the tokens that it reads again.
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
  dim3 grid() const {
    return {static_cast<unsigned>(count()), cuda::blocksFor(s.channels)};
  }
  __device__ std::int64_t row() const { return blockIdx.x / perRow; }
  __device__ std::int64_t first() const { return blockIdx.x % perRow * span; }
  __device__ static std::int64_t channel() {
    return blockIdx.y * blockDim.x + threadIdx.x;
  }

  CausalConvSizes s;
  std::int64_t span;
  unsigned perRow;
};

__global__ void causalConvKernel(TokenRuns runs, CausalTaps taps,
                                 bool transposed, Packs x, const float *w,
                                 Packs y) {
  const CausalConvSizes &s = runs.s;
  const std::int64_t row = runs.row(), first = runs.first(),
                     c = TokenRuns::channel();
  if (c >= s.channels)
    return;
  for (std::int64_t t = first; t < first + runs.span && t < s.length; ++t) {
    std::int64_t at = (row * s.length + t) * s.channels + c;
    float sum = 0;
    for (int lag = 0; lag < s.width; ++lag)
      if (taps.reads(row, transposed ? t + lag : t, lag))
        sum += w[(c + 1) * s.width - 1 - lag] *
               x.load<1>(at + (transposed ? lag : -lag) * s.channels).at[0];
    y.store(at, Pack<1>{{sum}});
  }
}

/// Writes the filter's gradient of each run.
__global__ void causalFilterKernel(TokenRuns runs, CausalTaps taps, Packs x,
                                   Packs dy, float *parts) {
  // This many sums stay in registers, so that a usual filter takes one pass.
  constexpr int kLags = 4;
  const CausalConvSizes &s = runs.s;
  const std::int64_t row = runs.row(), first = runs.first(),
                     c = TokenRuns::channel();
  for (int least = 0; c < s.channels && least < s.width; least += kLags) {
    float sums[kLags] = {};
    for (std::int64_t t = first; t < first + runs.span && t < s.length; ++t) {
      std::int64_t at = (row * s.length + t) * s.channels + c;
      float gradient = dy.load<1>(at).at[0];
#pragma unroll
      for (int i = 0; i < kLags; ++i)
        if (taps.reads(row, t, least + i))
          sums[i] += gradient * x.load<1>(at - (least + i) * s.channels).at[0];
    }
#pragma unroll
    for (int i = 0; i < kLags; ++i)
      if (least + i < s.width)
        parts[(blockIdx.x * s.channels + c + 1) * s.width - 1 - least - i] =
            sums[i];
  }
}

struct CausalConvState final : Kernel::State {
  CausalConvState(const CausalConvSizes &sizes, bool transposed)
      : runs(sizes, /*span=*/16), transposed(transposed) {}

  TokenRuns runs;
  bool transposed;
};

struct CausalFilterState final : Kernel::State {
  CausalFilterState(Device &device, const CausalConvSizes &sizes)
      : runs(sizes, /*span=*/128),
        sum(device, ReduceKind::sum,
            {runs.count(), sizes.channels * sizes.width}, {0}),
        partsAt(aligned(sum.workspaceBytes())) {
    workspace =
        partsAt + runs.count() * sizes.channels * sizes.width * sizeof(float);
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
    cuda::launch(causalConvKernel, conv.runs.grid(), cuda::kThreads, 0, stream,
                 conv.runs, CausalTaps{s.length, positions}, conv.transposed,
                 Packs(x, s.type), w, Packs(y, s.type));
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
    cuda::launch(causalFilterKernel, grad.runs.grid(), cuda::kThreads, 0,
                 stream, grad.runs, CausalTaps{s.length, positions},
                 Packs(x, s.type), Packs(dy, s.type), parts);
  });
  grad.sum(stream, parts, dw);
}
