//===- PlanSearch.h - The search for a plan, from options ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What the options say about the cluster and about layers becomes the planner's
// problem, and its answer the options of the phases behind it.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_PLANSEARCH_H
#define PARTITA_TOOLS_PARTITA_PLANSEARCH_H

#include "Frontend.h"
#include "passes/AutoPlan/Problem/Planner.h"

namespace partita::driver {

/// The ranks that options ask for: --ranks, else the grid's, else as many as
/// the machine has devices, else 1.
int64_t ranksAskedFor(const ModelOptions &options);

/// Whether the options leave a plan to be found: several ranks, and neither
/// grid nor splits nor methods nor servers, unless --search on.
bool wantsSearch(const ModelOptions &options);

/// The machine of --machine, or one of nominal devices for so many ranks: cores
/// of this host, or GPUs.
cost::Machine machineOf(const ModelOptions &options, int64_t ranks);

/// Plans point into the graph and the machine.
struct FoundPlan {
  std::unique_ptr<const cost::Machine> machine;
  std::unique_ptr<const planner::StepGraph> graph;
  planner::PlanResult result;
  /// What a plan must be faster by than samples over all ranks.
  double worthwhile = 0;
  /// Plans that were scheduled and played, and how long that took, measured.
  int played = 0;
  double playedSeconds = 0;
};

/// Plans of which a search compares the schedules, where only one machine is
/// asked about, and where many are.
constexpr int kPlayedPlans = 8, kPlayedPlansOfMany = 3;

/// Searches a plan for a module that has been through the phase train, and
/// compares the best by their schedules (PlayedPlans.h). Nothing after an error
/// was printed (that no plan fits to `errors`): options that cannot be read, or
/// no plan fits.
std::optional<FoundPlan> searchPlan(const ModelOptions &options,
                                    mlir::ModuleOp module);

/// The same with a machine in place of that of the options.
std::optional<FoundPlan> searchPlan(const ModelOptions &options,
                                    mlir::ModuleOp module,
                                    const cost::Machine &machine, int64_t ranks,
                                    llvm::raw_ostream &errors = llvm::errs(),
                                    int plays = kPlayedPlans);

/// Lets the phase plan take a plan that was found, as the text of a plan file.
void usePlan(const std::string &planText, PipelineOptions &pipeline);

/// "3.21 ms simulated on pc = 4, pr = 2, 1.8 times as fast as ...".
std::string describePlan(const FoundPlan &found);

/// Where ranks compute what others compute as well: how much, and what to do;
/// "" where the work is divided.
std::string describeIdleRanks(const FoundPlan &found);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_PLANSEARCH_H
