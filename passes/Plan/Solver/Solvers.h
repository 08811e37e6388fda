//===- Solvers.h - Solvers of the search for a plan -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The least seconds, or the least memory, of a problem.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SOLVER_SOLVERS_H
#define PARTITA_PASSES_PLAN_SOLVER_SOLVERS_H

#include "passes/Plan/Solver/Problem.h"

namespace partita::search {

/// Seconds and bytes are compared up to the rounding of sums of doubles: what
/// is called optimal is so up to one part in a thousand million.
enum class Status {
  /// No plan that fits has fewer seconds.
  optimal,
  /// A plan, and a bound below which none is.
  bounded,
  /// No plan fits in memory; `choice` is the one with the least memory. Where
  /// `memoryBound` is not above the limit, none was found, which is no proof.
  doesNotFit
};

struct Solution {
  Status status = Status::bounded;
  /// Empty where the problem was refused, with the reason in `how`.
  Choice choice;
  Amounts amounts;
  /// No plan that fits has fewer seconds.
  double lowerBound = 0;
  /// No plan has fewer bytes. 0 where the solver did not ask.
  double memoryBound = 0;
  /// How the solver came to it, for people: "variable elimination, 61
  /// variables, widest table 343, 18 points".
  std::string how;

  /// (seconds - lowerBound) / seconds, from 0 to 1.
  double gap() const;
};

/// Eliminates variables one after the other, cheapest table first. One amount
/// of three, each at a price, is minimised exactly, which bounds all plans; the
/// best prices rule most options out; what is left is eliminated with frontiers
/// of the partial plans that no other one beats in all amounts, so that the
/// answer is exact (BucketTree.h, Dual.h and Frontiers.h name the sources). The
/// limits bound time and memory. Where one of them is met, the answer is still
/// a plan, the bound still a bound, and the status is `bounded` unless both
/// agree. The same problem has the same answer, always.
struct EliminationOptions {
  /// Points of one frontier; the ones with the worst bounds are left out.
  unsigned widestFrontier = 1u << 16;
  /// Entries of one table, and a twentieth of those of all; variables are split
  /// into copies that need not agree where it takes more.
  uint64_t largestTable = 1u << 20;
  /// Points that are formed by adding two; frontiers become narrower towards
  /// the end of this.
  uint64_t mostSums = 1u << 22;
};
Solution solveByElimination(const Problem &problem,
                            const EliminationOptions &options = {});

/// The plan that needs the least memory; of those, one with few seconds. It is
/// exact where `memoryBound` equals its memory, which it does unless a table
/// grows too large. The status is never optimal, since that speaks of seconds.
Solution solveForMemory(const Problem &problem,
                        const EliminationOptions &options = {});

} // namespace partita::search

#endif // PARTITA_PASSES_PLAN_SOLVER_SOLVERS_H
