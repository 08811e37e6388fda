//===- AttentionRows.h - Blocks of the rows of heads ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What the passes over tiles have in common. While a block of queries walks its
// keys, its statistics hold the running maximum and sum of each softmax.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_ATTENTIONROWS_H
#define PARTITA_KERNELS_CUDA_ATTENTIONROWS_H

#include "AttentionBlocks.h"

namespace partita::kernels {

struct RowIndex {
  std::int64_t sample = 0, head = 0, row = 0;
};

/// Fewer than 2^32 rows of a tensor [batch, heads, rows, features].
struct RowBlock {
  RowIndex first;
  std::int64_t samples, heads, rows;

  PARTITA_HOST_DEVICE std::int64_t count() const {
    return samples * heads * rows;
  }
  /// Returns where in the tensor the block's row i lies.
  PARTITA_HOST_DEVICE RowIndex operator[](std::int64_t i) const {
    const unsigned matrix = unsigned(i) / unsigned(rows);
    return {first.sample + matrix / unsigned(heads),
            first.head + matrix % unsigned(heads),
            first.row + unsigned(i) % unsigned(rows)};
  }
  /// Returns the strides of a dense buffer that begins with the block's first
  /// row and has `width` elements in each.
  HeadStrides stridesOfCopy(std::int64_t width) const {
    HeadStrides strides = {0, heads * rows * width, rows * width, width};
    strides.offset = -rowAt(strides, first.sample, first.head, first.row);
    return strides;
  }
};

PARTITA_HOST_DEVICE inline std::int64_t rowAt(const HeadStrides &strides,
                                              const RowIndex &at) {
  return rowAt(strides, at.sample, at.head, at.row);
}

PARTITA_HOST_DEVICE inline std::int64_t positionOf(const AttentionPlan &plan,
                                                   const RowIndex &at) {
  return plan.positionOf(at.sample, at.head, at.row);
}

/// A tensor, or a copy of a block of it that is indexed like the tensor.
struct HeadRows {
  const void *data;
  DType type;
  HeadStrides strides;

  void *addressOf(const RowIndex &at) const {
    return static_cast<char *>(const_cast<void *>(data)) +
           rowAt(strides, at) * std::int64_t(sizeOf(type));
  }
};

/// Queues to = factor * from.
void copyRows(Stream &stream, const RowBlock &block, std::int64_t features,
              const HeadRows &from, const HeadRows &to, float factor = 1.0f);

/// Queues to += from. Unless it is null, `lengths` lies on the device and
/// limits the rows of each sample of the block.
void addRows(Stream &stream, const RowBlock &block, std::int64_t features,
             const HeadRows &from, const HeadRows &to,
             const std::int32_t *lengths);

/// Divides the weighted `sums` of values by the sum of the weights, and gives
/// the statistics their final form. Unless it is null, `logSums` is far for the
/// queries that leave the band.
void finishSoftmax(Stream &stream, const AttentionPlan &plan,
                   const RowBlock &queries, const HeadRows &sums, void *y,
                   float *statistics, float *logSums);

/// Adds the sinks to the softmax of a finished forward pass.
void addSinks(Stream &stream, const AttentionPlan &plan, const float *sinks,
              void *y, float *statistics);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_ATTENTIONROWS_H
