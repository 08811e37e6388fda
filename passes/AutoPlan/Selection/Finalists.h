//===- Finalists.h - Compares the best plans by their schedules -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The estimate leaves out fusion, the order of collectives, overlapped halos
// and rank classes that differ. These show when a plan is lowered and
// simulated.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_AUTOPLAN_SELECTION_FINALISTS_H
#define PARTITA_PASSES_AUTOPLAN_SELECTION_FINALISTS_H

#include "passes/AutoPlan/Selection/Search.h"

namespace partita::planner {

/// Simulates the chosen plan, the baselines and the best plans of other grids,
/// then other bucket sizes for the fastest, which becomes the chosen one. The
/// choice stays if the model is too large to lower twice, or if no finalist
/// fits in memory. A finalist that fails a pass or a verifier is a bug of the
/// compiler, and an error.
mlir::LogicalResult compareFinalists(mlir::ModuleOp trained,
                                     const SearchOptions &options,
                                     const Lowering &lowering,
                                     FoundPlan &found);

} // namespace partita::planner

#endif // PARTITA_PASSES_AUTOPLAN_SELECTION_FINALISTS_H
