//===- Fragments.h - Where a function is cut into fragments -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Forward and backward pass stay one function until they are scheduled, so that
// fusion and overlap work across them. A function is cut at its spmd.begin
// operations or, if it has none, by the marks of autodiff.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_FRAGMENTS_H
#define PARTITA_PASSES_SCHEDULE_FRAGMENTS_H

#include "dialects/SPMD/IR/SPMDDialect.h"

namespace partita {

/// Marks as backward whatever uses a backward value. Rewrites on shards may
/// leave the operations that they create without a mark.
void propagatePasses(mlir::func::FuncOp function);

/// Prepares a function for a schedule in which other micro-batches run between
/// its fragments. Unless these are marked already, all forward operations move
/// before the backward ones. Later fragments then read copies of the inputs and
/// variables that the next forward call overwrites.
void separateFragments(mlir::func::FuncOp function);

/// Lets each of the model's own writes take effect where it stands: what is
/// still needed of the old value is copied before.
void isolateWrites(mlir::func::FuncOp function);

/// The fragments of a function on tensors, by the indices of its operations.
/// Without marks, 0 is the forward fragment and 1 the backward one.
class FragmentMap {
public:
  explicit FragmentMap(mlir::func::FuncOp function);

  llvm::ArrayRef<spmd::BeginOp> getMarks() const { return marks; }
  bool isMarked() const { return !marks.empty(); }

  /// Returns the fragment that an index lies in.
  size_t at(int64_t index) const;
  /// Returns the fragment that a read at an index serves.
  size_t ofRead(mlir::Operation *read, int64_t index) const;
  /// Returns the fragment by whose end a result is due. A function's forward
  /// call returns the outputs; all other results may wait for the last one.
  size_t ofResult(mlir::OpOperand &returned) const;
  /// Returns the index of a fragment's mark; -1 without marks.
  int64_t markOf(size_t fragment) const {
    return isMarked() ? begins[fragment] : -1;
  }
  /// Returns the index behind a fragment's last operation.
  int64_t endOf(size_t fragment) const { return begins[fragment + 1]; }

  /// Returns the index behind the forward fragments. Overlap may have mixed the
  /// passes of a function without marks, so it is cut where the fewest
  /// operations are on the wrong side.
  int64_t getBackwardBegin() const { return backwardBegin; }

private:
  llvm::SmallVector<spmd::BeginOp> marks;
  /// The first index of each fragment, and that of the terminator.
  llvm::SmallVector<int64_t> begins;
  int64_t backwardBegin = 0;
};

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_FRAGMENTS_H
