//===- Balance.h - Cuts and the estimate of one pipeline --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_BALANCE_H
#define PARTITA_PASSES_PLAN_SEARCH_BALANCE_H

#include "passes/Plan/Cost/RankLoads.h"

namespace partita::planner {

/// A guess at a pipeline from before it is cut: as if all layers but the
/// slowest could be divided at will, and the bubble had its closed form.
struct PipelineGuess {
  double seconds = 0;
  /// The memory that it needs over what it may take, of all ranks together.
  double fullness = 0;
  /// The share of the forward pass that must be recomputed.
  double recomputed = 0;
};
PipelineGuess guessPipeline(const RankLoads &loads);

/// Returns cuts that fit and balance the pipeline ranks, or the least overfull.
/// The dynamic program of passes/Stages cuts as if all stages recomputed alike.
/// Its cuts are then moved while that helps the exact loads.
Boundaries balanceStages(const RankLoads &loads, const PipelineGuess &guess);

/// Moves cuts while that reduces the overflow, the slowest rank, or else the
/// slower ones.
void improveCuts(const RankLoads &loads, Boundaries &cuts);

/// A pipeline that has been cut, and whose calls have been scheduled.
struct PipelineEstimate {
  Boundaries cuts;
  std::vector<RankLoad> ranks;
  RankLoads::Details stages;
  double seconds = 0;
  /// The largest share of its limit that a rank's memory takes.
  double fullness = 0;

  bool fits() const { return fullness <= 1; }
};

/// Schedules the calls of some cuts, and corrects `loads.inFlight` by that.
PipelineEstimate estimatePipeline(RankLoads &loads, const Boundaries &cuts);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_BALANCE_H
