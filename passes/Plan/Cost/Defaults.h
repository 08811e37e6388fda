//===- Defaults.h - Cuts and micro-batches by default -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_DEFAULTS_H
#define PARTITA_PASSES_PLAN_COST_DEFAULTS_H

#include "passes/Plan/Cost/Cuts.h"
#include "passes/Plan/Cost/LayerChain.h"

namespace partita::stages {

/// Returns the number of parts into which the planned grid splits the batch, on
/// a pipeline rank whose first axis has `width` ranks; 0: as that of the grid.
int64_t batchShardsOf(mlir::func::FuncOp step, int64_t width = 0);

/// Returns the samples of a micro-batch of a planned step, on all ranks of a
/// pipeline rank together.
int64_t microBatchSamplesOf(mlir::func::FuncOp step);

/// Returns the number of micro-batches of a planned step.
int64_t countMicroBatches(mlir::func::FuncOp step);

/// Returns the sizes of a micro-batch that may be taken by default, the best
/// one first. The others need less memory.
std::vector<int64_t> defaultMicroBatches(mlir::func::FuncOp step);

/// Describes the pipeline ranks of a planned step on a machine, which has a
/// device for each rank.
CutProblem cutProblemOf(mlir::func::FuncOp step, const LayerChain &chain,
                        const cost::Machine &machine);

/// Returns the first layers of the stages for equal CPUs with unknown links.
/// The same cuts then serve both targets. A little balance is given up where
/// that saves traffic.
std::vector<int> cutWithoutMachine(mlir::func::FuncOp step,
                                   const LayerChain &chain);

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_COST_DEFAULTS_H
