//===- Recipes.cpp - The families of plans without stages -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/StepPlanner.h"

namespace partita::planner {

std::vector<StepPlanner::Recipe> StepPlanner::plainRecipes(bool isThorough) {
  const Constraints &given = options.constraints;
  std::vector<Recipe> plain;
  auto add = [&](const std::string &name, const Grid &grid,
                 const search::Choice &choice, int leastZero = 0) {
    for (bool followsSpeed : {false, true}) {
      const Footprint &footprint = footprintOf(grid, choice, followsSpeed);
      if (llvm::any_of(plain, [&](const Recipe &known) {
            return known.footprint == &footprint;
          }))
        return;
      int last = given.zero.value_or(footprint.hasReplicatedState() ? 3 : 0);
      for (int zero = given.zero.value_or(leastZero); zero <= last; ++zero)
        plain.push_back({name, &footprint, zero,
                         options.recompute.value_or(Recomputing())});
      if (!footprint.hasUnevenShards || !given.splits.empty())
        return;
    }
  };
  // Other splits could make all ranks one replica, which has nobody to mix
  // with.
  if (given.changesAlgorithm()) {
    const Grid &grid = grids.front();
    add("data parallel", grid, grid->dataParallel());
    return plain;
  }
  for (const Candidate &baseline : splits->result.baselines)
    if (isThorough || baseline.isDataParallel)
      add(baseline.name, baseline.grid, baseline.choice);
  add("searched", splits->best.grid, splits->best.choice);
  bool areSplitsOpen = options.ranks > 1 && given.splits.empty() &&
                       !options.grid && !given.placesShards() &&
                       graph.microBatch.size() <= 1;
  if (Grid grid = gridByNodes(); grid && areSplitsOpen && !given.zero)
    add("data parallel", grid, grid->uniform({"batch", "batch"}),
        /*leastZero=*/1);

  if (isThorough && options.ranks > 1) {
    bool hasAttention = llvm::any_of(
        graph.anchors, [](const Anchor &each) { return each.modelLoop >= 0; });
    Constraints megatron = given;
    megatron.isTensorParallel = true;
    for (int64_t count = 2;
         hasAttention && areSplitsOpen && count <= selected.devicesOfNode();
         ++count) {
      if (options.ranks % count != 0)
        continue;
      auto grid = std::make_shared<GridProblem>(
          graph, selected, tensorParallelGrid(options.ranks, count), megatron);
      add("tensor parallel", grid, searchFastestSplits(*grid));
    }
    // The solver prices equal shards, but positions divide more finely among
    // unequal devices than samples or heads do.
    if (areSplitsOpen && grids.front()->costs().devices().kinds.size() > 1)
      add("searched", grids.front(),
          grids.front()->uniform(std::vector<std::string>{"domain"}));
    for (const Candidate &other :
         llvm::ArrayRef(splits->result.others).take_front(kMostGrids))
      add("searched", other.grid, other.choice);
    for (const auto &[grid, choice] : leanSplits())
      add("searched", grid, choice);
    // With so many activations no choice fits, and the solver returns the
    // leanest.
    constexpr MemoryShares kTooMuch{1e3, 0};
    for (const Grid &grid : llvm::ArrayRef(grids).take_front(kMostGrids))
      add("searched", grid, searchLeanSplits(*grid, kTooMuch, grids.size()));
  }
  return plain;
}

std::vector<StepPlanner::Recipe> StepPlanner::recipes(bool isThorough) {
  std::vector<Recipe> plain = plainRecipes(isThorough);
  if (!options.findSavings || !isThorough)
    return plain;
  std::vector recomputations = {options.recompute.value_or(Recomputing())};
  Savings savings = options.recompute ? Savings() : options.findSavings();
  for (const auto &recompute : {savings.everything, savings.blocks})
    if (recompute)
      recomputations.push_back(*recompute);

  std::vector<Recipe> list;
  for (ExtraSavings extra : options.extraSavings)
    for (const Recomputing &recompute : recomputations) {
      if (extra.rowSlice > 0 && recompute.patterns.empty())
        continue;
      for (const Recipe &recipe : plain)
        list.push_back(
            {recipe.name, recipe.footprint, recipe.zero, recompute, extra});
    }
  return list;
}

Allocations StepPlanner::follow(const Recipe &recipe,
                                const Corrections &corrections) const {
  PlannerOptions narrowed = options.with(recipe.extra);
  narrowed.zeroStage = recipe.zero;
  narrowed.recompute = recipe.recompute;
  return allocate(*recipe.footprint, narrowed, corrections, ShareRule::speed);
}

} // namespace partita::planner
