//===- SplitSearch.h - Good splits for the layers of a step -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each device grid of one or two axes is a separate problem for the solver,
// which chooses a split for every layer. The solver ignores ZeRO, micro-batches
// and recomputation, and assumes equal shards. So its solutions are not
// complete plans: Recipes.h adds those decisions, and the search's queue
// chooses among the results.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_SPLITSEARCH_H
#define PARTITA_PASSES_PLAN_SEARCH_SPLITSEARCH_H

#include "passes/Plan/Search/Candidate.h"
#include "passes/Plan/Search/PlannerOptions.h"

namespace partita::planner {

/// A split for each layer, and a sync method for each parameter.
struct Splits {
  PlanKind kind = PlanKind::solved;
  std::shared_ptr<GridProblem> grid;
  search::Choice choice;
  /// The size in bytes at which a bucket of gradients is full. If it is 0, the
  /// schedule phase chooses the size.
  int64_t bucketBytes = 0;
};

/// Returns, in this order: model parallelism, the best splits in which all
/// layers use a grid alike, the solver's solutions for the most promising grids
/// with the best first, and full replication if `options` ask for it.
std::vector<Splits>
searchSplits(llvm::ArrayRef<std::shared_ptr<GridProblem>> grids,
             const PlannerOptions &options);

/// Returns the best splits of a grid if savings such as ZeRO and recomputation
/// reduce its memory as `shares` says. `grids` is the number of grids that are
/// being solved, which limits the effort for each.
search::Choice searchLeanSplits(GridProblem &grid, MemoryShares shares,
                                size_t grids);

/// Returns the fastest splits of a grid regardless of memory, with the default
/// sync method for all parameters.
search::Choice searchFastestSplits(GridProblem &grid);

/// Returns the choice of `splits` with the sync methods that make it fastest.
search::Choice searchSyncMethods(const Splits &splits);

/// Returns the grid of `ranks` ranks in which each `modelRanks` consecutive
/// ranks hold one copy of the model.
GridShape tensorParallelGrid(int64_t ranks, int64_t modelRanks);

/// Returns the grids that the search tries for `ranks` ranks.
std::vector<GridShape> gridsOf(int64_t ranks, int64_t devicesPerNode);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_SPLITSEARCH_H
