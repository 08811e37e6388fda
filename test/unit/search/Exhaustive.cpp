//===- Exhaustive.cpp - Every choice there is -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The reference: no bound, no order, nothing left out.
//
//===----------------------------------------------------------------------===//

#include "test/unit/search/Oracles.h"
#include <algorithm>

using namespace partita::search;

namespace {

class Enumeration {
public:
  explicit Enumeration(const Problem &problem)
      : problem(problem), edgesTo(problem.variables.size()),
        choice(problem.variables.size(), 0) {
    for (const Edge &edge : problem.edges)
      edgesTo[std::max(edge.first, edge.second)].push_back(&edge);
  }

  /// Goes through all options of the variables from `v` on.
  void visit(unsigned v, const Amounts &before) {
    if (v == choice.size()) {
      take(before);
      return;
    }
    for (unsigned i = 0; i < problem.variables[v].options.size(); ++i) {
      choice[v] = i;
      Amounts sum = before + problem.variables[v].options[i];
      for (const Edge *edge : edgesTo[v]) {
        size_t columns = problem.variables[edge->second].options.size();
        sum +=
            edge->amounts[choice[edge->first] * columns + choice[edge->second]];
      }
      visit(v + 1, sum);
    }
  }

  bool fits = false;
  /// The best that fits, and the one with the least memory.
  Choice best, leanest;
  Amounts amounts, leanestAmounts;

private:
  const Problem &problem;
  /// Edges by the later of their variables.
  std::vector<std::vector<const Edge *>> edgesTo;
  Choice choice;

  void take(const Amounts &sum) {
    // Sums in another order differ by a rounding, and what fits is said by
    // amountsOf() alone.
    constexpr double kRounding = 1e-9;
    bool isLean =
        leanest.empty() || sum.memory < leanestAmounts.memory * (1 + kRounding);
    bool isGood = sum.memory <= problem.memoryLimit * (1 + kRounding) &&
                  (!fits || sum.seconds() < amounts.seconds());
    if (!isLean && !isGood)
      return;
    Amounts exact = amountsOf(problem, choice);
    if (leanest.empty() || exact.memory < leanestAmounts.memory) {
      leanest = choice;
      leanestAmounts = exact;
    }
    if (exact.memory <= problem.memoryLimit &&
        (!fits || exact.seconds() < amounts.seconds())) {
      fits = true;
      best = choice;
      amounts = exact;
    }
  }
};

} // namespace

Solution partita::search::solveExhaustively(const Problem &problem,
                                            uint64_t most) {
  Solution solution;
  if (std::string wrong = problem.check(); !wrong.empty()) {
    solution.how = "no problem: " + wrong;
    return solution;
  }
  double choices = 1;
  for (const Variable &variable : problem.variables)
    choices *= variable.options.size();
  if (choices > double(most)) {
    solution.how = "more than " + std::to_string(most) +
                   " choices, too many to try them all";
    return solution;
  }
  Enumeration all(problem);
  all.visit(0, problem.base);
  solution.status = all.fits ? Status::optimal : Status::doesNotFit;
  solution.choice = all.fits ? all.best : all.leanest;
  solution.amounts = all.fits ? all.amounts : all.leanestAmounts;
  solution.lowerBound = solution.amounts.seconds();
  solution.memoryBound = all.leanestAmounts.memory;
  solution.how = "all " + std::to_string(uint64_t(choices)) + " choices";
  return solution;
}
