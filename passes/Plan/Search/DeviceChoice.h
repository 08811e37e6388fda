//===- DeviceChoice.h - Leaves out devices that slow the job ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A subset takes the first few devices of each group. Its plan depends on
// nothing but these, so that the best of all subsets can only improve with a
// new device. Subsets that compute too slowly to win, or cannot hold the state,
// are dropped. The rest are searched as far as a budget allows, first those
// that no exchange of a device for a faster and larger one would improve.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_DEVICECHOICE_H
#define PARTITA_PASSES_PLAN_SEARCH_DEVICECHOICE_H

#include "passes/Plan/Search/Finalists.h"

namespace partita::planner {

/// Returns the best plan on the devices of some options, which counts only if
/// it beats the rival.
using SubsetSearch = llvm::function_ref<mlir::FailureOr<PlanResult>(
    const PlannerOptions &, const Candidate &rival)>;

/// Compares `found.result`, the plan for all ranks of `problem`, with plans for
/// some of their devices. Adds the fast devices alone to its allocations, and
/// with `mayLeaveOut` replaces it by a faster one. Fails after diagnostics.
mlir::LogicalResult chooseDevices(FoundPlan &found,
                                  const PlannerOptions &problem,
                                  bool mayLeaveOut, Finalists &finalists,
                                  SubsetSearch search);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_DEVICECHOICE_H
