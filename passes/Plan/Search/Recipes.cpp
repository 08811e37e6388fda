//===- Recipes.cpp - The plans that people write by hand ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/StepPlanner.h"

namespace partita::planner {

std::vector<StepPlanner::Recipe>
StepPlanner::recipesByHand(const Candidate &chosen) {
  const Constraints &given = options.constraints;
  Savings savings = options.findSavings ? options.findSavings() : Savings();
  std::vector<Recomputing> recomputations = {
      options.recompute.value_or(Recomputing())};
  for (const auto &each : {savings.blocks, savings.everything})
    if (each && !options.recompute)
      recomputations.push_back(*each);
  std::vector<Recipe> list;
  auto add = [&](Recipe recipe) {
    for (const Recomputing &each : recomputations) {
      recipe.options.recompute = each;
      list.push_back(recipe);
    }
  };
  if (savings.blocks && !options.recompute) {
    list.push_back(
        {chosen.name, chosen.grid, chosen.choice, options, /*isByHand=*/false});
    list.back().options.recompute = savings.blocks;
  }
  if (options.ranks == 1 || !given.splits.empty() || options.grid ||
      given.placesShards() || graph.microBatch.size() > 1)
    return list;

  auto addSharded = [&](const char *name, const Grid &grid, int64_t group) {
    std::vector<std::string> roles(grid->shape().sizes.size(), "batch");
    Recipe recipe{name, grid, grid->uniform(roles), options};
    recipe.options.constraints.zero = given.zero.value_or(3);
    recipe.options.constraints.zeroGroup = group;
    if (recipe.options.constraints.zero == 3)
      add(recipe);
  };
  addSharded("FSDP", grids.front(), /*group=*/0);
  if (Grid grid = gridByNodes())
    addSharded("HSDP", grid, grid->shape().sizes.back());

  if (!tensorParallel) {
    tensorParallel.emplace();
    Constraints constraints = given;
    constraints.isTensorParallel = true;
    bool hasAttention = llvm::any_of(
        graph.anchors, [](const Anchor &each) { return each.modelLoop >= 0; });
    for (int64_t count = 2; hasAttention && count <= selected.devicesOfNode();
         ++count) {
      if (options.ranks % count != 0)
        continue;
      auto grid = std::make_shared<GridProblem>(
          graph, selected, tensorParallelGrid(options.ranks, count),
          constraints);
      tensorParallel->emplace_back(grid, searchFastestSplits(*grid));
    }
  }
  for (const auto &[grid, choice] : *tensorParallel)
    add({"tensor parallel", grid, choice, options});
  return list;
}

Candidate StepPlanner::follow(const Recipe &recipe,
                              const Corrections &corrections) {
  return candidatesOf(recipe.name, recipe.grid, recipe.choice, ShareRule::speed,
                      corrections, &recipe.options)
      .front();
}

} // namespace partita::planner
