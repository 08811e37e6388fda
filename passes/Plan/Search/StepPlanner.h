//===- StepPlanner.h - Plans for one set of devices -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Splits are searched with balanced shards. On equal devices with enough memory
// that is the plan. Otherwise the best splits of each grid and the baselines go
// to the allocator, and are compared by its estimate.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_STEPPLANNER_H
#define PARTITA_PASSES_PLAN_SEARCH_STEPPLANNER_H

#include "passes/Plan/Search/Allocator.h"

namespace partita::planner {

class StepPlanner {
public:
  /// Searches nothing yet. Graph and machine must outlive the planner.
  StepPlanner(const StepGraph &graph, const cost::Machine &machine,
              PlannerOptions options);

  /// If no plan fits, the chosen one comes closest; `error` stays empty. A
  /// second call repeats no search.
  PlanResult plan(const Corrections &corrections = {});

  /// Data parallelism with its best setup, which needs no search.
  Candidate dataParallel(ShareRule rule = ShareRule::speed,
                         const Corrections &corrections = {});
  /// The best of that and of the other plans that use a grid alike in all
  /// layers.
  Candidate quickPlan(const Corrections &corrections = {});

  /// Splits, with options that leave the allocator only some of its choices.
  struct Recipe {
    std::string name;
    std::shared_ptr<GridProblem> grid;
    search::Choice choice;
    PlannerOptions options;
    /// False for the splits of the search.
    bool isByHand = true;
  };
  /// Returns the plans that people write where memory is short, as far as the
  /// options allow them: FSDP, HSDP and Megatron's tensor parallelism, each
  /// with and without recomputation. The splits of `chosen` also get the
  /// recomputation of blocks, which the allocator does not try by itself.
  std::vector<Recipe> recipesByHand(const Candidate &chosen);
  Candidate follow(const Recipe &recipe, const Corrections &corrections);

  /// Gives a balanced plan its groups. Returns whether they may fit.
  bool describeBalanced(Candidate &candidate,
                        const Corrections &corrections = {});

  bool knowsMemory() const { return options.knowsMemory; }

  /// Says how much memory `closest` lacks, and the cheapest change that would
  /// make a plan fit.
  std::string whatIsMissing(const Candidate &closest,
                            const Corrections &corrections = {}) const;

private:
  using Grid = std::shared_ptr<GridProblem>;

  const Footprint &footprintOf(const Grid &grid, const search::Choice &choice,
                               bool followsSpeed = false);
  std::vector<Candidate> candidatesOf(const std::string &name, const Grid &grid,
                                      const search::Choice &choice,
                                      ShareRule rule,
                                      const Corrections &corrections,
                                      const PlannerOptions *narrowed = nullptr);
  /// Returns the grid of nodes and of the ranks inside them, if ZeRO groups may
  /// be chosen and the nodes are alike.
  Grid gridByNodes();
  std::vector<Candidate> dataParallelPlans(ShareRule rule,
                                           const Corrections &corrections);
  std::vector<std::pair<Grid, search::Choice>> uniformChoices() const;
  void describe(Candidate &candidate, const Allocated &allocated) const;
  bool keepBalanced(PlanResult &result, const Corrections &corrections);
  void addLeanChoices();

  const StepGraph &graph;
  const cost::Machine &machine;
  PlannerOptions options;
  /// The devices in use.
  cost::Machine selected;
  std::vector<Grid> grids;
  /// Data parallelism over an axis of nodes and one inside them.
  Grid byNodes;
  std::optional<std::vector<std::pair<Grid, search::Choice>>> tensorParallel;
  std::optional<SplitSearch> splits;
  std::optional<std::vector<std::pair<Grid, search::Choice>>> leanChoices;
  std::map<std::tuple<const GridProblem *, search::Choice, bool>, Footprint>
      footprints;
  bool isShortOfMemory = false;
};

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_STEPPLANNER_H
