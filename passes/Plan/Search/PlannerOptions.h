//===- PlannerOptions.h - What is left to the search ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The search translates the user's request into this form once. Each set of
// devices in the queue has a copy, with its own ranks.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_PLANNEROPTIONS_H
#define PARTITA_PASSES_PLAN_SEARCH_PLANNEROPTIONS_H

#include "passes/Plan/Cost/GridProblem.h"
#include "passes/Plan/Cost/MemorySavings.h"
#include "passes/Plan/Search/Tuning.h"

namespace partita::planner {

/// Flags, pins and plan files fix some decisions of every candidate. The
/// search chooses all others by time.
struct PlannerOptions {
  int64_t ranks = 1;
  /// The grid, where the user has chosen it.
  std::optional<GridShape> grid;
  Constraints constraints;
  /// The recomputation, where the user has chosen one or none.
  std::optional<Recomputing> recompute;
  /// Returns the ways to save memory that the step allows. It is called only if
  /// memory is short, but then many times. If it is null, there are no such
  /// ways.
  std::function<Savings()> findSavings;
  /// The combinations of offloading and row slices that candidates may have,
  /// starting with neither; see extraSavingsOf.
  std::vector<ExtraSavings> extraSavings = {ExtraSavings()};
  /// Whether the search may choose micro-batches even though they would change
  /// a result; see Accumulation.h.
  bool acceptsBatchStatistics = false;
  /// True if a result depends on which samples a rank has at once, as with
  /// local batch norm, or with batch norm in the user's micro-batches. Every
  /// plan then uses all ranks, and divides the batch equally among them. It has
  /// stages only if the user asks for them.
  bool keepsBatchShards = false;
  /// False if the user's flags leave no micro-batch to choose.
  bool choosesMicroBatch = true;
  /// Micro-batch sizes that have been tried already. A plan that has one of
  /// them on its fullest rank loses to every other plan that fits.
  std::vector<int64_t> triedMicroBatches;
  /// The only ZeRO stage to try. Unlike a stage that the user gives, it still
  /// lets the search choose the groups of ranks over which the state is
  /// sharded.
  std::optional<int> zeroStage;
  /// Data parallelism is chosen unless another plan is faster by this fraction
  /// of the step time.
  double worthwhile = Tuning::kFeature;
  /// False without a machine file, since the devices' memory is then a guess.
  bool knowsMemory = true;
  /// If true, ranks get equal shares of the batch, and only the splits that
  /// --layout can express are tried.
  bool keepsToLayouts = false;
  /// True if the search may choose which rank runs on which device.
  bool ordersDevices = false;
  /// Also try the plan in which every rank computes everything.
  bool triesReplication = true;
  /// Returns a copy in which `extra` is fixed for all candidates, and no
  /// further extra savings are open.
  PlannerOptions with(ExtraSavings extra) const {
    PlannerOptions decided = *this;
    extra.addTo(decided.constraints);
    decided.extraSavings = {ExtraSavings()};
    return decided;
  }
};

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_PLANNEROPTIONS_H
