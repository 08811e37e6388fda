//===- LayerNorm.cu - LayerNorm, RMSNorm and their gradient ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A warp takes a row. Its first pass reads from memory, the others from the
// caches. The gradient's blocks each sum their rows' terms of dgamma, dbeta and
// dbias, and a second kernel adds the blocks' sums.
//
//===----------------------------------------------------------------------===//

#include "../FusedSizes.h"
#include "CompensatedSum.h"
#include "Lanes.h"
#include "Packs.h"
#include "Reduction.h"

#include <algorithm>
#include <cmath>

using namespace partita;
using namespace partita::kernels;

namespace {

constexpr int kWarps = cuda::kThreads / kWarp;
/// Rows that a block of the gradient takes at once.
constexpr int kTile = 2 * kWarps;

struct Forward {
  Packs x, branch, gamma, beta, y, sum;
};

struct Backward {
  Packs dy, s, gamma, dsum, dx, dbranch;
};

struct Statistics {
  float mean, inverse;
};

struct Add {
  __device__ float operator()(float a, float b) const { return a + b; }
};

/// Of a row whose lanes have these sums.
__device__ float meanOf(float sum, std::int64_t width) {
  return combineLanes<kWarp>(sum, Add()) / static_cast<float>(width);
}

template <int kCount>
__global__ void layerNormKernel(LayerNormSizes sizes, Forward t) {
  const std::int64_t width = sizes.width, step = kWarp * kCount;
  const std::int64_t first = std::int64_t(laneIndex<kWarp>()) * kCount;
  const Packs s = t.branch ? t.sum : t.x;
  for (std::int64_t r = firstPosition<kWarp>(); r < sizes.rows;
       r += positionStride<kWarp>()) {
    std::int64_t row = r * width;
    float total = 0.0f, squares = 0.0f;
    for (std::int64_t i = first; i < width; i += step) {
      Pack<kCount> v = t.x.load<kCount>(row + i);
      Pack<kCount> branch = t.branch.load<kCount>(row + i, 0.0f);
#pragma unroll
      for (int k = 0; k < kCount; ++k) {
        v.at[k] += branch.at[k];
        total += v.at[k];
      }
      if (t.branch)
        t.sum.store(row + i, v);
    }
    float mean = sizes.rms ? 0.0f : meanOf(total, width);
    for (std::int64_t i = first; i < width; i += step) {
      Pack<kCount> v = s.load<kCount>(row + i);
#pragma unroll
      for (int k = 0; k < kCount; ++k)
        squares += (v.at[k] - mean) * (v.at[k] - mean);
    }
    float inverse = 1.0f / sqrtf(meanOf(squares, width) + sizes.eps);
    for (std::int64_t i = first; i < width; i += step) {
      Pack<kCount> v = s.load<kCount>(row + i);
      Pack<kCount> gamma = t.gamma.load<kCount>(i, 1.0f);
      Pack<kCount> beta = t.beta.load<kCount>(i, 0.0f);
#pragma unroll
      for (int k = 0; k < kCount; ++k)
        v.at[k] = (v.at[k] - mean) * inverse * gamma.at[k] + beta.at[k];
      t.y.store(row + i, v);
    }
  }
}

/// Writes dx of the row that begins at offset `row`.
template <int kCount>
__device__ Statistics differentiateRow(const LayerNormSizes &sizes,
                                       const Backward &t, std::int64_t row) {
  const std::int64_t width = sizes.width, step = kWarp * kCount;
  const std::int64_t first = std::int64_t(laneIndex<kWarp>()) * kCount;
  float total = 0.0f;
  for (std::int64_t i = first; i < width && !sizes.rms; i += step) {
    Pack<kCount> s = t.s.load<kCount>(row + i);
#pragma unroll
    for (int k = 0; k < kCount; ++k)
      total += s.at[k];
  }
  float mean = sizes.rms ? 0.0f : meanOf(total, width);
  // With g = dy * gamma and the normalized row h: the means of g and of g h.
  float squares = 0.0f, shift = 0.0f, slope = 0.0f;
  for (std::int64_t i = first; i < width; i += step) {
    Pack<kCount> s = t.s.load<kCount>(row + i), dy = t.dy.load<kCount>(row + i);
    Pack<kCount> gamma = t.gamma.load<kCount>(i, 1.0f);
#pragma unroll
    for (int k = 0; k < kCount; ++k) {
      float centred = s.at[k] - mean, g = dy.at[k] * gamma.at[k];
      squares += centred * centred;
      shift += g;
      slope += g * centred;
    }
  }
  float inverse = 1.0f / sqrtf(meanOf(squares, width) + sizes.eps);
  shift = sizes.rms ? 0.0f : meanOf(shift, width);
  slope = meanOf(slope, width) * inverse;
  for (std::int64_t i = first; i < width; i += step) {
    Pack<kCount> s = t.s.load<kCount>(row + i), dy = t.dy.load<kCount>(row + i);
    Pack<kCount> gamma = t.gamma.load<kCount>(i, 1.0f);
    Pack<kCount> dx = t.dsum.load<kCount>(row + i, 0.0f);
#pragma unroll
    for (int k = 0; k < kCount; ++k) {
      float h = (s.at[k] - mean) * inverse;
      dx.at[k] += (dy.at[k] * gamma.at[k] - shift - h * slope) * inverse;
    }
    t.dx.store(row + i, dx);
    if (t.dbranch)
      t.dbranch.store(row + i, dx);
  }
  return {mean, inverse};
}

/// `partials` is [blocks, 3, width] or null.
template <int kCount>
__global__ void layerNormGradKernel(LayerNormSizes sizes, Backward t,
                                    float *partials) {
  __shared__ Statistics statistics[kTile];
  const std::int64_t width = sizes.width;
  const std::int64_t start = std::int64_t(blockIdx.x) * kTile;
  for (std::int64_t first = start; first < sizes.rows;
       first += std::int64_t(gridDim.x) * kTile) {
    int rows = sizes.rows - first < kTile ? int(sizes.rows - first) : kTile;
    for (int r = static_cast<int>(threadIdx.x) / kWarp; r < rows; r += kWarps) {
      Statistics own = differentiateRow<kCount>(sizes, t, (first + r) * width);
      if (laneIndex<kWarp>() == 0)
        statistics[r] = own;
    }
    if (!partials)
      continue;
    __syncthreads();
    float *partial = partials + 3 * width * blockIdx.x;
    for (std::int64_t i = threadIdx.x; i < width; i += blockDim.x) {
      float dgamma = first == start ? 0.0f : partial[i];
      float dbeta = first == start ? 0.0f : partial[width + i];
      float dbias = first == start ? 0.0f : partial[2 * width + i];
      for (int r = 0; r < rows; ++r) {
        std::int64_t at = (first + r) * width + i;
        float dy = t.dy.load<1>(at).at[0], s = t.s.load<1>(at).at[0];
        dgamma += dy * (s - statistics[r].mean) * statistics[r].inverse;
        dbeta += dy;
        dbias += t.dx.load<1>(at).at[0];
      }
      partial[i] = dgamma;
      partial[width + i] = dbeta;
      partial[2 * width + i] = dbias;
    }
    __syncthreads();
  }
}

/// An operation of Reduction.h.
struct SumPartials {
  using Value = CompensatedSum;
  struct Output {
    float *y;
    Store how;
  };
  const float *partials;
  Output dgamma, dbeta, dbias;
  std::int64_t width;

  __device__ Value start() const { return 0.0f; }
  __device__ Value term(std::int64_t offset, std::int64_t) const {
    return partials[offset];
  }
  __device__ Value combine(Value a, Value b) const { return a + b; }
  __device__ void store(std::int64_t output, Value value) const {
    if (output < width)
      put(dgamma, output, value);
    else if (output < 2 * width)
      put(dbeta, output - width, value);
    else
      put(dbias, output - 2 * width, value);
  }
  __device__ static void put(Output to, std::int64_t i, Value value) {
    if (to.y)
      to.y[i] = (to.how == Store::add ? to.y[i] + value : value).total();
  }
};

struct LayerNormState : Kernel::State {
  LayerNormState(const char *kernel, const LayerNormSizes &sizes)
      : sizes(sizes) {
    checkLayerNorm(kernel, sizes, /*hasF16=*/true);
  }
  LayerNormSizes sizes;
};

struct LayerNormGradState final : LayerNormState {
  explicit LayerNormGradState(const LayerNormSizes &sizes)
      : LayerNormState("layer_norm_grad", sizes),
        blocks(std::min<unsigned>(cuda::blocksFor(sizes.rows, kTile),
                                  kBusyBlocks)),
        plan("layer_norm_grad", {blocks, 3 * sizes.width}, {0}) {
    // So few terms are not worth a third launch.
    plan.parts = 1;
    plan.termsPerPart = plan.terms;
    workspace = 3 * sizes.width * blocks * sizeof(float);
  }
  unsigned blocks;
  ReducePlan plan;
};

} // namespace

LayerNorm::LayerNorm(Device &, const LayerNormSizes &sizes)
    : Kernel(std::make_unique<LayerNormState>("layer_norm", sizes)) {}

void LayerNorm::operator()(Stream &stream, const void *x, const void *branch,
                           const float *gamma, const float *beta, void *y,
                           float *sum) const {
  const LayerNormSizes &sizes = as<LayerNormState>(state).sizes;
  stream.run("layer_norm", [&] {
    bool fours = areFours(sizes.width, {x, branch, gamma, beta, y, sum});
    cuda::launch(fours ? layerNormKernel<4> : layerNormKernel<1>,
                 cuda::blocksFor(sizes.rows, kWarps), cuda::kThreads, 0, stream,
                 sizes,
                 Forward{{x, sizes.input},
                         {branch, sizes.branch},
                         gamma,
                         beta,
                         {y, sizes.normalized},
                         sum});
  });
}

LayerNormGrad::LayerNormGrad(Device &device, const LayerNormSizes &sizes)
    : Kernel(reserved(device, std::make_unique<LayerNormGradState>(sizes))) {}

void LayerNormGrad::operator()(Stream &stream, const void *dy, const void *s,
                               const float *gamma, const float *dsum, void *dx,
                               void *dbranch, float *dgamma, float *dbeta,
                               float *dbias, Store dgammaStore,
                               Store dbetaStore, Store dbiasStore) const {
  const auto &grad = as<LayerNormGradState>(state);
  const LayerNormSizes &sizes = grad.sizes;
  stream.run("layer_norm_grad", [&] {
    bool sumsRows = dgamma || dbeta || dbias;
    auto *partials = static_cast<float *>(
        sumsRows ? workspace(stream, grad.workspace) : nullptr);
    bool fours = areFours(sizes.width, {dy, s, gamma, dsum, dx, dbranch});
    cuda::launch(fours ? layerNormGradKernel<4> : layerNormGradKernel<1>,
                 grad.blocks, cuda::kThreads, 0, stream, sizes,
                 Backward{{dy, sizes.normalized},
                          {s, sizes.input},
                          gamma,
                          dsum,
                          {dx, sizes.inputGrad},
                          {dbranch, sizes.branch}},
                 partials);
    if (sumsRows)
      reduce(stream, grad.plan,
             SumPartials{partials,
                         {dgamma, dgammaStore},
                         {dbeta, dbetaStore},
                         {dbias, dbiasStore},
                         sizes.width});
  });
}
