//===- ScheduleChecks.h - Parts of partita-verify-schedule ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_VERIFY_SCHEDULECHECKS_H
#define PARTITA_PASSES_VERIFY_SCHEDULECHECKS_H

#include "dialects/Dist/Interfaces/CompilerBug.h"
#include "dialects/SPMD/IR/StepOrder.h"

namespace partita {

/// The trips of a loop that the checks follow. What one trip leaves behind
/// meets the next one in the same way each time.
constexpr int64_t kVerifiedTrips = 2;

inline mlir::InFlightDiagnostic emitScheduleError(mlir::Operation *op) {
  return dist::emitContractError(op, "schedule");
}

/// Checks that streams do not race, and that each buffer still holds what was
/// written to it when it is read.
mlir::LogicalResult verifyArenaUse(mlir::func::FuncOp function,
                                   int64_t arenaBytes);

/// Checks that the borders of shards are computed from the right strips, and
/// written to the right places.
mlir::LogicalResult verifyMendedBorders(mlir::func::FuncOp function);

/// Checks that the sources of each remap hold the rows that it reads.
mlir::LogicalResult verifyRemapSources(mlir::func::FuncOp function);

/// Checks that the members of each communicator issue the same collectives.
/// `functions` are those of one phase.
mlir::LogicalResult
verifyCollectivesMatch(llvm::ArrayRef<mlir::func::FuncOp> functions);

} // namespace partita

#endif // PARTITA_PASSES_VERIFY_SCHEDULECHECKS_H
