//===- Fragments.h - Where a function is cut into fragments -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Forward and backward pass stay one function until they are scheduled, so that
// fusion and overlap work across them. The marks of autodiff then say where the
// function is cut.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_FRAGMENTS_H
#define PARTITA_PASSES_SCHEDULE_FRAGMENTS_H

#include "mlir/Dialect/Func/IR/FuncOps.h"

namespace partita {

/// Marks as backward whatever uses a backward value. Rewrites on shards may
/// leave the operations that they create without a mark.
void propagatePasses(mlir::func::FuncOp function);

/// Prepares a function for a schedule in which other micro-batches run between
/// its passes. All forward operations move before the backward ones, and the
/// backward pass reads copies of the inputs and variables that the next forward
/// pass overwrites.
void separatePasses(mlir::func::FuncOp function);

/// Returns the index of the operation with which the backward fragment begins.
/// Overlap may have mixed the passes, so this is the cut that leaves the fewest
/// operations on the wrong side. After `separatePasses` it leaves none.
int64_t findBackwardBegin(mlir::func::FuncOp function);

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_FRAGMENTS_H
