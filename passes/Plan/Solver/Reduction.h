//===- Reduction.h - What is left to decide ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A problem becomes smaller while it is solved: options that another one beats
// whatever the rest does go first, options that no good plan can have follow
// when bounds are known. What is left to decide is the core.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SOLVER_REDUCTION_H
#define PARTITA_PASSES_PLAN_SOLVER_REDUCTION_H

#include "passes/Plan/Solver/Problem.h"

namespace partita::search {

/// The options that are still open, ascending, by variable of the problem.
using Domains = std::vector<std::vector<unsigned>>;
Domains allOptions(const Problem &problem);

/// The same problem with one edge for each pair of variables that has any, the
/// smaller variable first, in ascending order.
Problem mergeEdges(const Problem &problem);

/// How amounts are rounded for the core: down to multiples of powers of two, so
/// small that a step has 2^48 of them. Sums of such numbers are exact, and so
/// plans that cost the same have the same sum in whichever order it is formed;
/// a bound of rounded amounts is a bound. Whole bytes stay as they are up to
/// 2^48.
struct Rounding {
  /// 0: not rounded.
  double secondsUnit = 0, memoryUnit = 0;
  /// What is larger becomes this: enough to rule a plan out.
  double secondsCap = kLargestAmount, memoryCap = kLargestAmount;
  /// Amounts that cannot matter become 0.
  bool dropSerial = false, dropOverlapped = false, dropMemory = false;

  /// For plans below so many seconds and bytes; infinity: not rounded.
  static Rounding below(double seconds, double memory);
  Amounts operator()(Amounts amounts) const;
};

struct Core {
  /// Variables of the problem that have a choice left, ascending.
  std::vector<unsigned> variables;
  /// What the options of these cost, by position in their domain.
  std::vector<std::vector<Amounts>> unary;
  /// Between positions in `variables`, first < second.
  std::vector<Edge> edges;
  /// All that is decided.
  Amounts base;

  unsigned size() const { return variables.size(); }
  unsigned width(unsigned v) const { return unary[v].size(); }
  Amounts amountsOf(const std::vector<unsigned> &options) const;
};
/// `merged` has one edge for each pair at most.
Core coreOf(const Problem &merged, const Domains &domains,
            const Rounding &rounding);

/// A choice of the whole problem from one of the core.
Choice expand(const Core &core, const Domains &domains,
              const std::vector<unsigned> &options);

/// The largest sum that open options can have in each amount.
Amounts largestAmounts(const Problem &merged, const Domains &domains);

/// Every variable and every edge takes its own best, in each amount by itself:
/// no plan has less of any.
Amounts leastAmounts(const Problem &problem);

/// Takes options out of the domains that another option of the same variable
/// beats or equals in every amount, whatever the others are (dead-end
/// elimination: Desmet et al., Nature 356, 1992; here for three amounts at
/// once). Of equals the first stays. Returns how many went.
unsigned dropDominated(const Problem &merged, Domains &domains);

} // namespace partita::search

#endif // PARTITA_PASSES_PLAN_SOLVER_REDUCTION_H
