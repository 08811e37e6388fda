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

/// Queues the forward pass. With `logSums` [batch, heads, queries], it writes
/// the results of only those queries whose number `isFar`.
void attendInBlocks(Stream &stream, const AttentionPlan &plan,
                    const AttentionInputs &inputs, void *y, float *statistics,
                    const float *logSums = nullptr);

/// The floats that the backward pass needs: one for each query, and the partial
/// sums of the gradient of a bias.
std::int64_t blockedGradientFloats(const AttentionPlan &plan);

/// Queues the backward pass; `means` is room for blockedGradientFloats. With
/// `logSums`, it takes only the queries whose number `isFar`: it writes their
/// dq and adds to dk, dv and dbias.
void differentiateInBlocks(Stream &stream, const AttentionPlan &plan,
                           const AttentionInputs &inputs,
                           const AttentionGradients &call, float *means,
                           const float *logSums = nullptr);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_ATTENTIONBLOCKS_H
