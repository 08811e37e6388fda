//===- MicroBatches.h - The micro-batches of a pipeline ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_MICROBATCHES_H
#define PARTITA_PASSES_PLAN_APPLY_MICROBATCHES_H

#include "mlir/Dialect/Func/IR/FuncOps.h"
#include <vector>

namespace partita::stages {

/// Returns the number of shards into which the planned grid splits the batch on
/// the widest pipeline rank.
int64_t batchShardsOf(mlir::func::FuncOp step);

/// Returns the samples of a micro-batch of a planned step, on all ranks of a
/// pipeline rank together. If there are `sizes`, they replace the module's.
int64_t microBatchSamplesOf(mlir::func::FuncOp step,
                            llvm::ArrayRef<int64_t> sizes = {});

/// Returns the number of such micro-batches in a step.
int64_t countMicroBatches(mlir::func::FuncOp step,
                          llvm::ArrayRef<int64_t> sizes = {});

/// Returns the sizes of a micro-batch that may be taken by default, the best
/// one first. The others need less memory.
std::vector<int64_t> defaultMicroBatches(mlir::func::FuncOp step);

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_APPLY_MICROBATCHES_H
