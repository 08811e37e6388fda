//===- Pipeline.h - Ranks of a model with stages ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A plan has the grid of one pipeline rank. partita-cut-stages replaces it by
// the grid of all ranks, whose first axis counts the pipeline ranks. A model
// without stages has one pipeline rank, and no such axis.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_IR_PIPELINE_H
#define PARTITA_DIALECTS_DIST_IR_PIPELINE_H

#include "dialects/Dist/IR/DistDialect.h"

namespace partita::dist {

/// Whether the module of `op` has stages and its grid has the axis `pipe`.
bool isCutIntoStages(mlir::Operation *op);

/// Returns the grid of all ranks of a planned module, also before it is cut.
GridAttr fullGridOf(mlir::Operation *op);

/// Returns the pipeline rank that `rank` belongs to; 0 without stages.
int64_t pipeRankOf(mlir::Operation *op, int64_t rank);

/// Returns the stage of an operation, if it has been given one.
std::optional<int64_t> stageOf(mlir::Operation *op);
void setStage(mlir::Operation *op, int64_t stage);

/// Returns the pipeline ranks that hold a variable; just 0 without stages.
llvm::SmallVector<int64_t> holdersOf(mlir::Operation *variable);

/// Whether the ranks of a pipeline rank differ along the grid axis `axis`.
/// Without stages that is true of all axes.
bool spansAxis(mlir::Operation *op, int64_t pipeRank, int axis);

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_IR_PIPELINE_H
