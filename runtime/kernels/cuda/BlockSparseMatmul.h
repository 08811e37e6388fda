//===- BlockSparseMatmul.h - Matmuls that skip hidden scores ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The shapes of cuBLAS's calls come from the host, which does not know where
// packed samples begin. These matmuls read that on the GPU, and leave out the
// blocks of scores in which no query sees a key.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_BLOCKSPARSEMATMUL_H
#define PARTITA_KERNELS_CUDA_BLOCKSPARSEMATMUL_H

#include "AttentionRows.h"
#include "AttentionTiling.h"

namespace partita::kernels {

/// Row-major matrices, one for each key head of a call. Their columns are a
/// multiple of kMatmulStep.
struct HeadMatrices {
  void *data;
  std::int64_t rows, columns, stride;
  bool isTransposed = false;

  HeadMatrices transposed() const {
    return {data, rows, columns, stride, true};
  }
};

/// The blocks of a tile's scores that are computed. A matrix of scores has the
/// queries of all heads that share a key head as its rows.
struct VisibleBlocks {
  /// For each sample and block of rows, the columns from the first visible
  /// block to the last. They lie on the device.
  KeySpan *spans;
  std::int64_t samples, keyHeads, rows;

  PARTITA_HOST_DEVICE std::int64_t rowBlocks() const {
    return (rows + kScoreBlock - 1) / kScoreBlock;
  }
  PARTITA_HOST_DEVICE KeySpan columnsOf(std::int64_t matrix,
                                        std::int64_t row) const {
    return spans[matrix / keyHeads * rowBlocks() + row / kScoreBlock];
  }
};

/// Whether the program holds these matmuls for the current GPU.
bool hasBlockSparseMatmul(DType type);

/// Queues the computation of `blocks.spans` for a tile.
void findVisibleBlocks(Stream &stream, const AttentionPlan &plan,
                       const float *margins, const RowBlock &queries,
                       KeySpan keys, const VisibleBlocks &blocks);

/// Queues y = a b, or y += a b, with a result in fp32. The scores are y if b is
/// transposed, and else a. Their hidden blocks are neither read nor written.
void multiplyVisible(Stream &stream, DType type, const VisibleBlocks &blocks,
                     const HeadMatrices &a, const HeadMatrices &b,
                     const HeadMatrices &y, bool adds);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_BLOCKSPARSEMATMUL_H
