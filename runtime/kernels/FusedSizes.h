//===- FusedSizes.h - The sizes of fused layers -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What both back ends make of the sizes of partita/fused.h. All of it throws
// `Error` for sizes that are not legal.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_FUSEDSIZES_H
#define PARTITA_RUNTIME_KERNELS_FUSEDSIZES_H

#include "Sizes.h"
#include "partita/fused.h"

namespace partita::kernels {

void checkLayerNorm(const char *kernel, const LayerNormSizes &sizes,
                    bool hasF16);

void checkGroupNorm(const char *kernel, const GroupNormSizes &sizes,
                    bool hasF16);

/// x as rows along its last axis.
struct RotaryPlan {
  RotaryPlan(const RotarySizes &sizes, bool hasF16);

  /// The other axes, and their strides in cos and sin.
  Dims outer, angleStrides;
  std::int64_t rows = 0, width = 0;
  /// The features of a row that are rotated.
  std::int64_t rotated = 0;
};

void checkLinearCrossEntropy(const LinearCrossEntropySizes &sizes, bool hasF16);

/// The rows of a chunk: `sizes.chunk`, or else at most `most` and about the
/// same in all chunks. Chunks begin at multiples of 8 rows, which keeps them
/// aligned.
std::int64_t rowsOfChunk(const LinearCrossEntropySizes &sizes,
                         std::int64_t most);

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_FUSEDSIZES_H
