//===- DeviceChoice.h - Leaves out devices that slow the job ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A subset takes the first few devices of each group. Its plan depends on
// nothing but these, so that the best of all subsets can only improve with a
// new device. Subsets that compute too slowly to win are dropped. The rest are
// ranked by their data-parallel estimate, and searched in that order as far as
// a budget allows.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_DEVICECHOICE_H
#define PARTITA_PASSES_PLAN_SEARCH_DEVICECHOICE_H

#include "passes/Plan/Search/Finalists.h"

namespace partita::planner {

/// Compares `found.result`, the plan for all ranks of `problem`, with plans for
/// some of their devices. Adds the fast devices alone to its allocations, and
/// with `mayLeaveOut` replaces it by a faster one. Fails after diagnostics.
mlir::LogicalResult chooseDevices(FoundPlan &found,
                                  const PlannerOptions &problem,
                                  bool mayLeaveOut, Finalists &finalists,
                                  Trials &trials);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_DEVICECHOICE_H
