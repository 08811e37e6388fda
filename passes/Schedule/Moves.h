//===- Moves.h - Moves between layouts, for scheduling ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A reshard needs a staging buffer beside its operand and its result. What a
// rank sends is packed there, and what it receives arrives there:
//
//     x ── pack ──▶ staging ◀── communicate ──▶ other ranks
//     x ─────────── unpack ──▶ y
//                     ▲
//                  staging
//
// A slice sends nothing and has none. A halo exchange with `spmd.strips` has no
// y: each of its users is one more unpack, which gives a box of y.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_MOVES_H
#define PARTITA_PASSES_SCHEDULE_MOVES_H

#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "llvm/ADT/DenseMap.h"

#include <optional>
#include <vector>

namespace partita {

/// True if only strips of the result of `op` are unpacked.
inline bool isUnpackedInStrips(mlir::Operation *op) {
  return op && op->hasAttr(spmd::kStripsAttr);
}

/// True if `op` stands for such an unpack.
inline bool isStrip(mlir::Operation *op) {
  return op->getNumOperands() == 1 &&
         isUnpackedInStrips(op->getOperand(0).getDefiningOp());
}

/// Elements of the staging buffers of a class's moves, by what is moved.
using StagingSizes = llvm::DenseMap<spmd::ReshardAttr, int64_t>;
/// The same for every rank of the grid: what a program computes once.
using StagingTables = llvm::DenseMap<spmd::ReshardAttr, std::vector<int64_t>>;

/// Checks the functions of a class against the layouts they name: the types of
/// moves and of variables are the parts of every rank of the class, and all its
/// ranks need staging buffers of the same sizes, which are returned. `tables`
/// is filled as far as needed. Errors are diagnostics on the operations.
mlir::FailureOr<StagingSizes>
checkParts(spmd::ClassOp classOp, llvm::ArrayRef<mlir::func::FuncOp> functions,
           StagingTables &tables);

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_MOVES_H
