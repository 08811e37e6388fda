//===- Finalists.h - Compares the best plans by their schedules -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The estimate leaves out fusion, the order of collectives, overlapped halos
// and rank classes that differ. These show when a plan is lowered and
// simulated.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_FINALISTS_H
#define PARTITA_PASSES_PLAN_SEARCH_FINALISTS_H

#include "passes/Plan/Search/ShortTrials.h"
#include "passes/Plan/Search/StepPlanner.h"

namespace partita::planner {

/// Returns the seconds of a step in which the ranks of a plan compute, on
/// average.
double busySecondsOf(const Candidate &plan);

class Finalists {
public:
  /// `shorten` is called once, for the first plan that is too large to lower
  /// several of. It may return null.
  Finalists(Trials &trials, const SearchOptions &options,
            const FoundPlan &found,
            std::function<std::unique_ptr<ShortTrials>()> shorten)
      : trials(trials), options(options), found(found),
        shorten(std::move(shorten)) {}

  /// Simulates the planner's choice, the baselines and the best other plans,
  /// then other bucket sizes for the fastest, which becomes the chosen one. A
  /// large step is simulated with fewer of its blocks. If it has none, only the
  /// choice is lowered, and only if it may not fit.
  ///
  /// Where memory is short or devices differ, the schedule corrects the
  /// estimate, and the planner chooses again. If nothing fits, `error` of the
  /// result says what would. Fails after diagnostics.
  mlir::FailureOr<PlanResult> select(StepPlanner &planner, bool saysWhatFits);

  /// Where memory is short, simulates the plans that people write by hand and
  /// that may take less than `limit` seconds, and chooses one that is faster.
  /// Each learns from its own schedules only.
  void challenge(StepPlanner &planner, PlanResult &result, double limit);

  /// Lowers the whole step of an extrapolated plan that may not fit. Returns
  /// whether it does; if not, another selection avoids it.
  bool confirm(Candidate &candidate);
  /// Makes later selections lower whole steps only.
  void stopShortening() { isShortening = false; }

  /// How many plans like this one may be lowered.
  int64_t budgetFor(const Candidate &candidate) const;
  /// The short steps that have been simulated, or null.
  ShortTrials *shortTrials() const { return shortened.get(); }

private:
  /// Whether short steps stand in for this plan's.
  bool isShortened(const Candidate &candidate);
  Trials &trialsOf(const Candidate &candidate);
  /// As `budgetFor`, with short steps where they stand in.
  int64_t affordable(const Candidate &candidate);
  void simulate(llvm::ArrayRef<Candidate *> candidates);
  void compare(PlanResult &result);
  void learn(const Candidate &estimated, Corrections &corrections);

  Trials &trials;
  const SearchOptions &options;
  const FoundPlan &found;
  std::function<std::unique_ptr<ShortTrials>()> shorten;
  std::unique_ptr<ShortTrials> shortened;
  bool isShortening = true;
};

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_FINALISTS_H
