//===- Alignment.cu - CTC and matching ------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each sample gets a block, so the host never waits for a matching.
//
//===----------------------------------------------------------------------===//

#include "../Alignment.h"
#include "KernelState.h"
#include "Lanes.h"
#include "partita/alignment.h"

using namespace partita;
using namespace partita::kernels;

namespace {

struct AlignmentState final : Kernel::State {
  explicit AlignmentState(AlignmentSizes sizes) : sizes(sizes) {}
  AlignmentSizes sizes;
};

struct BlockTeam {
  __device__ static int size() { return int(blockDim.x); }
  __device__ static int index() { return int(threadIdx.x); }
  __device__ static void sync() { __syncthreads(); }
};

/// Its block is a single warp.
struct WarpTeam : BlockTeam {
  template <typename T> __device__ static T least(T value) {
    return combineLanes<kWarp>(value, [](T a, T b) { return a < b ? a : b; });
  }
};

__global__ void ctcAlphaKernel(AlignmentSizes sizes, const float *emissions,
                               const std::int64_t *skips, float *alpha) {
  ctcAlphaOf<BlockTeam>(blockIdx.x, sizes, emissions, skips, alpha);
}

__global__ void ctcGradientKernel(AlignmentSizes sizes, const float *alpha,
                                  const std::int64_t *skips,
                                  const float *dalpha, float *demissions) {
  ctcGradientOf<BlockTeam>(blockIdx.x, sizes, alpha, skips, dalpha, demissions);
}

__global__ void matchingKernel(AlignmentSizes sizes, const float *cost,
                               std::int64_t *chosen, double *scratch,
                               std::int64_t words) {
  Matching<WarpTeam>(blockIdx.x, sizes, cost, chosen,
                     scratch + blockIdx.x * words)
      .solve();
}

unsigned threadsForStates(const AlignmentSizes &sizes) {
  return unsigned(std::min<std::int64_t>((sizes.columns / kWarp + 1) * kWarp,
                                         cuda::kThreads));
}

std::unique_ptr<AlignmentState> matchingState(AlignmentSizes sizes) {
  auto state = std::make_unique<AlignmentState>(sizes.checkedForMatching());
  state->workspace =
      aligned(sizes.samples * sizes.scratchWords() * sizeof(double));
  return state;
}

} // namespace

CtcAlpha::CtcAlpha(Device &, std::int64_t samples, std::int64_t frames,
                   std::int64_t states)
    : Kernel(std::make_unique<AlignmentState>(
          AlignmentSizes{samples, frames, states}.checked("ctc_alpha"))) {}

void CtcAlpha::operator()(Stream &stream, const float *emissions,
                          const std::int64_t *skips, float *alpha) const {
  AlignmentSizes sizes = as<AlignmentState>(state).sizes;
  stream.run("ctc_alpha", [&] {
    cuda::launch(ctcAlphaKernel, unsigned(sizes.samples),
                 threadsForStates(sizes), 0, stream, sizes, emissions, skips,
                 alpha);
  });
}

CtcAlphaGrad::CtcAlphaGrad(Device &, std::int64_t samples, std::int64_t frames,
                           std::int64_t states)
    : Kernel(std::make_unique<AlignmentState>(
          AlignmentSizes{samples, frames, states}.checked("ctc_alpha_grad"))) {}

void CtcAlphaGrad::operator()(Stream &stream, const float *alpha,
                              const std::int64_t *skips, const float *dalpha,
                              float *demissions) const {
  AlignmentSizes sizes = as<AlignmentState>(state).sizes;
  stream.run("ctc_alpha_grad", [&] {
    cuda::launch(ctcGradientKernel, unsigned(sizes.samples),
                 threadsForStates(sizes), 0, stream, sizes, alpha, skips,
                 dalpha, demissions);
  });
}

LinearAssignment::LinearAssignment(Device &device, std::int64_t samples,
                                   std::int64_t rows, std::int64_t columns)
    : Kernel(reserved(device, matchingState({samples, rows, columns}))) {}

void LinearAssignment::operator()(Stream &stream, const float *cost,
                                  std::int64_t *chosen) const {
  AlignmentSizes sizes = as<AlignmentState>(state).sizes;
  stream.run("linear_assignment", [&] {
    auto *scratch = static_cast<double *>(workspace(stream, state->workspace));
    cuda::launch(matchingKernel, unsigned(sizes.samples), kWarp, 0, stream,
                 sizes, cost, chosen, scratch, sizes.scratchWords());
  });
}
