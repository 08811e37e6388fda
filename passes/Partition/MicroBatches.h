//===- MicroBatches.h - Sizes and trip counts of micro-batches --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PARTITION_MICROBATCHES_H
#define PARTITA_PASSES_PARTITION_MICROBATCHES_H

#include "mlir/IR/BuiltinOps.h"
#include <string>
#include <vector>

namespace partita {

/// Batch shard i takes `sizes[i]` samples `trips[i]` times, then `last[i]`.
struct MicroBatches {
  llvm::SmallVector<int64_t> sizes, trips, last;

  /// Every shard works through its share, `most[i]` samples at a time.
  static MicroBatches independent(llvm::ArrayRef<int64_t> shares,
                                  llvm::ArrayRef<int64_t> most);
  /// One trip count, as ranks need that communicate in a micro-step. The shares
  /// follow from the sizes, whose sum must be below `batch`.
  static MicroBatches inLockstep(int64_t batch, llvm::ArrayRef<int64_t> sizes);
};

/// Lines for reports on a partitioned or scheduled module; none if it does not
/// accumulate.
std::vector<std::string> describeAccumulation(mlir::ModuleOp module);

} // namespace partita

#endif // PARTITA_PASSES_PARTITION_MICROBATCHES_H
