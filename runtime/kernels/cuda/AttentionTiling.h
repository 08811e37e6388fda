//===- AttentionTiling.h - Tiles of attention by matmuls --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The runtime works by these sizes and the compiler prices by them, so they
// depend on neither.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_ATTENTIONTILING_H
#define PARTITA_KERNELS_CUDA_ATTENTIONTILING_H

#include "AttentionSupport.h"

#include <algorithm>
#include <cstdint>

namespace partita::kernels {

/// These are the first compute capabilities with tensor cores, and with bf16.
constexpr int kFirstTensorCores = 70, kFirstWithBf16 = 80;

/// Tensor cores want rows of a multiple of this many 16-bit elements.
constexpr std::int64_t kMatmulStep = 8;

constexpr std::int64_t paddedForMatmul(std::int64_t size) {
  return (size + kMatmulStep - 1) / kMatmulStep * kMatmulStep;
}

/// Packed rows skip their hidden scores in square blocks of this side.
constexpr int kScoreBlock = 64;

/// Whether the matmuls are block-sparse. The gradient of a bias is summed over
/// whole tiles.
inline bool skipsHiddenBlocks(const AttentionProblem &problem) {
  return problem.mask == AttentionProblem::Mask::packing && !problem.trainsBias;
}

/// The most that one batched matmul takes. Only a single sample is cut by
/// heads.
struct MatmulTiling {
  std::int64_t batch, keyHeads, queries, keys;
};

/// Returns tiles whose scratch tensors fit kMostCallBytes, unless the keys and
/// values of a single head do not.
inline MatmulTiling chooseTiling(const AttentionProblem &problem,
                                 AttentionPass pass) {
  constexpr std::int64_t kFewestQueries = 128, kMostQueries = 512,
                         kMostKeys = 4096;
  // A batch of matmuls may become a dimension of a grid.
  constexpr std::int64_t kMostMatrices = 65535;
  const bool isBackward = pass == AttentionPass::backward;
  const std::int64_t band = std::clamp<std::int64_t>(
      problem.diagonal - problem.windowStart + 1, 1, problem.keys);
  const std::int64_t reach = problem.hasWindow() ? band : problem.keys;
  // Many queries share the traffic of their keys, but each side of a band hides
  // half as many keys of the tile as it has queries.
  std::int64_t queries = kMostQueries;
  while ((problem.isCausal() || problem.hasWindow()) &&
         queries > kFewestQueries && 4 * queries > reach)
    queries /= 2;
  queries = std::min(queries, problem.queries);
  const std::int64_t keys = paddedForMatmul(
      std::min({problem.keys, kMostKeys, reach + queries + kMatmulStep}));

  // Scores, their gradients and results are held both in fp32 and in 16 bits.
  const std::int64_t features =
      paddedForMatmul(problem.depth) + paddedForMatmul(problem.valueDepth);
  const std::int64_t ofQuery =
      problem.group() * 6 * ((isBackward ? 2 : 1) * keys + features);
  const std::int64_t ofKeys =
      (isBackward ? 6 : 2) * paddedForMatmul(problem.keys) * features;
  while (queries > 1 && queries * ofQuery > kMostCallBytes / 2)
    queries /= 2;
  const std::int64_t heads = std::clamp<std::int64_t>(
      kMostCallBytes / (queries * ofQuery + ofKeys), 1, kMostMatrices);
  auto evenPart = [](std::int64_t count, std::int64_t most) {
    const std::int64_t parts = (count + most - 1) / most;
    return (count + parts - 1) / parts;
  };
  return {evenPart(problem.batch,
                   std::max<std::int64_t>(1, heads / problem.keyHeads)),
          evenPart(problem.keyHeads, heads), queries, keys};
}

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_ATTENTIONTILING_H
