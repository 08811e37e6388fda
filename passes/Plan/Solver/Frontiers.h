//===- Frontiers.h - Elimination with all amounts kept apart ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The same tree of buckets, but the entries of messages are frontiers: the
// partial plans that no other one beats in all amounts. A partial plan is
// dropped when what the rest of the tree costs at least, at any of several
// prices, says that it cannot become better than a plan that is known.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SOLVER_FRONTIERS_H
#define PARTITA_PASSES_PLAN_SOLVER_FRONTIERS_H

#include "passes/Plan/Solver/BucketTree.h"

namespace partita::search {

struct FrontierLimits {
  /// Points of one frontier, and of two that are added, on average over the
  /// tree: `sums` is the number of points that are formed.
  unsigned widest = 0;
  uint64_t sums = 0;
};

struct FrontierSearch {
  /// Plans of the core that fit and take fewer seconds than asked for, the best
  /// first; some of the best of those that were found.
  std::vector<std::vector<unsigned>> choices;
  /// No plan has fewer seconds that is not among the choices; infinite where
  /// nothing below the seconds asked for was left out.
  double leftOut = 0;
  /// What it took.
  uint64_t sums = 0;
  unsigned widest = 0;
};

/// Looks for plans below so many seconds. The tree is exact and the passes, all
/// of them up and down, are over it; the first one's prices are near the best
/// ones. Where a frontier grows beyond the limits, the points with the worst
/// bounds are left out.
FrontierSearch searchFrontiers(const BucketTree &tree,
                               const std::vector<Pass> &passes,
                               double memoryLimit, double below,
                               const FrontierLimits &limits);

} // namespace partita::search

#endif // PARTITA_PASSES_PLAN_SOLVER_FRONTIERS_H
