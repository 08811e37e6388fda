//===- Refinement.h - Fitting recipes by their schedules --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Estimates rank, and the schedule decides. The recipe with the best estimate
// is lowered, and its arenas and times correct its next estimate, until that
// promises nothing new. Estimates are kept optimistic, so a recipe is given up
// because of its schedules or of a hopeless time, and not because of a guess at
// its memory. The result then depends little on the order of the trials.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_REFINEMENT_H
#define PARTITA_PASSES_PLAN_SEARCH_REFINEMENT_H

#include "passes/Plan/Search/Finalists.h"

namespace partita::planner {

class Refinement {
public:
  /// `known` has plans of the same planner that have been simulated and fit.
  /// `isThorough` is passed on to `StepPlanner::recipes`.
  Refinement(StepPlanner &planner, Finalists &finalists, double worthwhile,
             double timeFactor, bool isThorough, std::vector<Candidate> known);

  /// Lowers plans until one fits, at last the leanest of each recipe.
  void findOneThatFits();

  /// Lowers up to `budget` more plans that may score below `limit` and below
  /// the best one so far.
  void improve(double limit, int64_t budget);

  /// Returns the measured plan with the least score, or null.
  const Candidate *best() const;

  /// The plans that have been simulated and fit.
  std::vector<Candidate> measured;
  /// The least overfull of those that do not fit, and the first plan that the
  /// user's options rule out.
  std::optional<Candidate> leanest, refused;
  /// Scheduled over estimated compute time of the best plan, and the same ratio
  /// for the temporary memory of the leanest.
  double timeFactor, memoryFactor = 1;
  bool hasOverflowed = false;
  /// True if `leanest` fits but has servers without devices, which a later pass
  /// reports.
  bool lacksDevices = false;

private:
  struct Family {
    StepPlanner::Recipe recipe;
    Corrections corrections = {};
    /// Its next plan, and the number of trials that this takes into account.
    Allocated next = {};
    int64_t age = -1;
    /// The least ratio of scheduled to estimated temporary memory, if any.
    double memoryRatio = HUGE_VAL;
    int rounds = 0;
    /// Recomputation stays asleep until the plan without it is short of memory.
    bool isAwake = false, isDone = false, isTimed = false;
  };

  /// Updates the next plan of a family by all that trials have shown.
  void estimate(Family &family);
  /// Returns the open family whose next plan has the least `key`, or null if
  /// all keys are infinite.
  Family *pick(llvm::function_ref<double(const Family &)> key);
  /// Lowers the next plan of a family. Returns false if it was known already.
  bool tryNext(Family &family);
  Candidate candidateOf(const Family &family) const;
  void learn(Family &family, const Candidate &scheduled);
  double scoreOf(const Family &family, double seconds) const;
  double estimatedScoreOf(const Family &family) const;

  StepPlanner &planner;
  Finalists &finalists;
  double worthwhile;
  std::vector<Family> families;
  int64_t trials = 0;
};

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_REFINEMENT_H
