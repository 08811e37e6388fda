//===- CutSearch.h - Where a chain of layers is cut -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// With m micro-batches, a step is estimated as in Alpa (Zheng et al., OSDI
// 2022):
//
//     latency + bottleneck
//
// The latency is the time of one micro-batch through all stages and messages.
// The bottleneck is the time that the slowest pipeline rank takes for the other
// m - 1 micro-batches and its update. RankLoads prices both.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_CUTSEARCH_H
#define PARTITA_PASSES_PLAN_SEARCH_CUTSEARCH_H

#include "passes/Plan/Cost/RankLoads.h"

namespace partita::planner {

/// The figures by which cuts are compared.
struct CutScore {
  /// The largest share of its limit that a pipeline rank's memory takes.
  double fullness = 0;
  /// The step by the formula above.
  double seconds = 0;

  bool fits() const { return fullness <= 1; }
  /// Cuts that fit are compared by time, and others by memory.
  bool isBetterThan(const CutScore &other) const;
};

CutScore scoreOf(const RankLoads &loads, const Boundaries &cuts);

/// Returns the cuts with the best score. The chain needs a layer for each
/// stage. The result is optimal if each pipeline rank has one stage, or if
/// there are few ways to cut. Otherwise it is a local optimum.
Boundaries findCuts(const RankLoads &loads);

/// Is offered cuts that differ from the current ones in the entries from
/// `first` to `last`, and returns true to make them the current ones.
using CutJudge =
    llvm::function_ref<bool(const Boundaries &cuts, int first, int last)>;

/// Shifts runs of cuts by up to a block of the chain, until `accepts` has
/// turned down every such move. The stages inside a run keep their length.
void shiftCuts(const StepChain &chain, Boundaries &cuts, CutJudge accepts);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_CUTSEARCH_H
