//===- AttentionBlocks.h - Attention in our own kernels ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The blocked path: any type, size and option, in fp32 without tensor cores.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_ATTENTIONBLOCKS_H
#define PARTITA_KERNELS_CUDA_ATTENTIONBLOCKS_H

// First: it defines __host__ and __device__ under the emulation.
#include "partita/cuda.h"

#include "../AttentionPlan.h"

namespace partita::kernels {

/// cuDNN keeps one number for each query: the logarithm of its sum of
/// exponentials. Beside a mask that moves it farther than this from 0, it is
/// too coarse, and the query is left to the blocked path.
constexpr float kFarthestLogSum = 1000.0f;

PARTITA_HOST_DEVICE inline bool isFar(float logSum) {
  return !(logSum >= -kFarthestLogSum && logSum <= kFarthestLogSum);
}

/// Is far, and makes all probabilities of a query 0.
constexpr float kSilentLogSum = 1e30f;

#ifdef __CUDACC__
/// Draws the factors of dropout for four neighbouring scores. `first` counts in
/// the unsharded scores.
__device__ inline void drawFactors(const AttentionPlan &plan,
                                   const DropoutDraw &draw, std::int64_t first,
                                   float (&factors)[4]) {
  unsigned dropped = 0;
  if (plan.ratio > 0.0f) {
    auto index = static_cast<std::uint64_t>(first + draw.shift);
    // The four scores lie in one or two Philox blocks.
#pragma unroll 1
    for (unsigned n = 0; n < (index % 4 == 0 ? 1u : 2u); ++n) {
      Random4 random = philox(draw.seed, plan.id, index / 4 + n, draw.step);
#pragma unroll
      for (unsigned w = 0; w < 4; ++w)
        dropped |= (uniformOf(random.word[w]) < plan.ratio ? 1u : 0u)
                   << (4 * n + w);
    }
    dropped >>= index % 4;
  }
#pragma unroll
  for (int j = 0; j < 4; ++j)
    factors[j] = dropped >> j & 1 ? 0.0f : plan.kept;
}
#endif // __CUDACC__

/// Queues the forward pass. With `logSums` [batch, heads, queries], it writes
/// the results of only those queries whose number `isFar`.
void attendInBlocks(Stream &stream, const AttentionPlan &plan,
                    const AttentionInputs &inputs, void *y, float *statistics,
                    const float *logSums = nullptr);

/// The floats that the backward pass needs: one for each query, and the partial
/// sums of the gradient of a bias.
std::int64_t blockedGradientFloats(const AttentionPlan &plan);

/// Writes <dy, y> for each query or, with `logSums`, for those that are far.
void findMeans(Stream &stream, const AttentionPlan &plan,
               const AttentionGradients &call, float *means,
               const float *logSums = nullptr);

/// Queues the backward pass; `means` is room for blockedGradientFloats. With
/// `logSums`, it takes only the queries whose number `isFar`: it writes their
/// dq and adds to dk, dv and dbias.
void differentiateInBlocks(Stream &stream, const AttentionPlan &plan,
                           const AttentionInputs &inputs,
                           const AttentionGradients &call, float *means,
                           const float *logSums = nullptr);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_ATTENTIONBLOCKS_H
