//===- Descent.h - Better plans near a plan ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Local search: other options of one variable or of two, as long as the plan
// gets better. It gives plans, not bounds.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SOLVER_DESCENT_H
#define PARTITA_PASSES_PLAN_SOLVER_DESCENT_H

#include "passes/Plan/Solver/BucketTree.h"

namespace partita::search {

/// What makes one plan better than another, in this order: fewer bytes above
/// the limit, fewer seconds, less work of both streams together, fewer bytes.
struct Rank {
  double excess, seconds, work, memory;
  Rank(const Amounts &amounts, double memoryLimit);
  /// Less by more than the rounding of sums.
  bool isBelow(const Rank &other) const;
};

struct DescentOptions {
  /// Also two variables at once, among the moves that cost least.
  bool pairs = false;
  /// In the end, smaller options that leave the plan equal, so that of equal
  /// plans the answer is the first one nearby.
  bool settle = false;
};

/// Improves a choice until no move of one variable, nor of two where asked for,
/// makes it better. `weights` say which moves cost least. `merged` has one edge
/// for each pair of variables at most.
void descend(const Problem &merged, Choice &choice, const Weights &weights,
             DescentOptions options);

} // namespace partita::search

#endif // PARTITA_PASSES_PLAN_SOLVER_DESCENT_H
