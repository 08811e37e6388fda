//===- Planner.h - The search for a plan ------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Chooses grid, splits and synchronisation for a step on a machine: for every
// way to write the ranks as a grid, the exact solution of its problem; of these
// and of the plans that people make by hand (samples over all ranks, parameters
// over all ranks, one use of a grid for all layers) the one whose simulated
// step is shortest. So the plan is never slower, simulated, than those.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_AUTOPLAN_PROBLEM_PLANNER_H
#define PARTITA_PASSES_AUTOPLAN_PROBLEM_PLANNER_H

#include "passes/AutoPlan/Problem/GridProblem.h"
#include <memory>

namespace partita::planner {

struct PlannerOptions {
  int64_t ranks = 1;
  /// The grid, where the user has chosen it.
  std::optional<GridShape> grid;
  Constraints constraints;
  /// The size of buckets, where the user has chosen it; else 0.
  int64_t bucketBytes = 0;
  /// Samples over all ranks stay the plan unless another one is faster by this
  /// share of the step: predictions are not better than that.
  double worthwhile = 0.01;
  /// Also try the plan in which every rank computes everything.
  bool triesReplication = true;
  /// Operations that may be looked at while single changes of the best plan
  /// are tried after the search; a number and not a time, so that the same
  /// question has the same answer.
  int64_t polishOperations = 400000;
};

/// A plan with its simulated step.
struct Candidate {
  /// "data parallel", "model parallel", "best uniform grid", "searched".
  std::string name;
  /// Nothing where no such plan exists on that many ranks.
  std::shared_ptr<GridProblem> grid;
  search::Choice choice;
  /// From which a bucket of gradients is closed; 0: as the schedule chooses.
  int64_t bucketBytes = 0;
  Estimate estimate;
  bool fits = true;
  /// Of a step of the scheduled program, where somebody has played it.
  std::optional<double> scheduledSeconds;

  /// The best that is known of a step.
  double seconds() const { return scheduledSeconds.value_or(estimate.seconds); }
  plan::PlanText plan() const { return grid->planOf(choice, bucketBytes); }
  std::string planText() const { return plan::planAsJson(plan()); }
};

struct PlanResult {
  Candidate chosen;
  /// Plans that people make by hand, and the best of every other grid.
  std::vector<Candidate> baselines, others;
  /// No plan on so many ranks has a shorter simulated step: the time of the
  /// matmuls and convolutions alone, divided evenly.
  double lowerBound = 0;
  /// How the solver came to its answer.
  std::string how;
  /// "" or why nothing was found: what is missing to fit in memory, and what
  /// would fit.
  std::string error;
  double searchSeconds = 0;
  int grids = 0;

  /// The baseline that splits samples over all ranks; null where there is none.
  const Candidate *dataParallel() const {
    for (const Candidate &baseline : baselines)
      if (baseline.name == "data parallel")
        return &baseline;
    return nullptr;
  }
};

PlanResult planStep(const StepGraph &graph, const cost::Machine &machine,
                    const PlannerOptions &options);

/// The grids of so many ranks that a search tries.
std::vector<GridShape> gridsOf(int64_t ranks, int64_t devicesPerNode);

/// An option that a layer could have had, and what the step would take with it
/// when all other decisions are made anew.
struct Alternative {
  std::string split, sync;
  double seconds = 0, memory = 0;
  bool fits = true, isChosen = false;
};

/// The alternatives of a layer's split on the chosen grid; empty where the
/// layer decides nothing.
std::vector<Alternative> alternativesOf(const StepGraph &graph,
                                        const PlanResult &result,
                                        llvm::StringRef layer);

} // namespace partita::planner

#endif // PARTITA_PASSES_AUTOPLAN_PROBLEM_PLANNER_H
