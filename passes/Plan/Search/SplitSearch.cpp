//===- SplitSearch.cpp - Good splits for the layers of a step -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/SplitSearch.h"
#include "passes/Plan/Search/Log.h"
#include "passes/Plan/Search/Progress.h"
#include "passes/Plan/Search/Tuning.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/Support/Parallel.h"
#include <cmath>

namespace partita::planner {

namespace {

/// Splits with their step time and their bytes per rank, for equal shards and
/// without ZeRO, micro-batches or recomputation.
struct Priced : Splits {
  Priced() = default;
  explicit Priced(Splits splits)
      : Splits(std::move(splits)),
        seconds(grid->secondsOf(choice, bucketBytes)),
        memory(search::amountsOf(grid->problem(), choice).memory),
        fits(memory <= grid->problem().memoryLimit) {}

  double seconds = 0, memory = 0;
  bool fits = false;
};

/// Whether `a` is better than `b`. Splits that fit beat those that do not. Of
/// two that fit the faster wins, and of two that do not, the smaller.
bool isBetter(const Priced &a, const Priced &b) {
  if (!b.grid || a.fits != b.fits)
    return a.fits || !b.grid;
  return a.fits ? a.seconds < b.seconds : a.memory < b.memory;
}

/// Returns the problem as if no communication overlapped with computation. Its
/// solution is better if there is little computation to hide the reduction of
/// gradients.
search::Problem withoutOverlap(search::Problem problem) {
  auto join = [](search::Amounts &amounts) {
    amounts.serial += amounts.overlapped;
    amounts.overlapped = 0;
  };
  join(problem.base);
  for (search::Variable &variable : problem.variables)
    llvm::for_each(variable.options, join);
  for (search::Edge &edge : problem.edges)
    llvm::for_each(edge.amounts, join);
  return problem;
}

/// Large problems on many grids are solved less exactly, with a bound on what
/// that loses.
search::EliminationOptions limitsOf(const search::Problem &problem,
                                    size_t grids) {
  search::EliminationOptions options;
  if (problem.variables.size() * grids <= Tuning::kSmallProblem)
    return options;
  options.widestFrontier = 12;
  options.largestTable = 1u << 15;
  return options;
}

/// Improves splits that fit by changing one decision at a time, and keeps each
/// change that shortens the simulated step. Simulates at most `trials` changes.
/// The variables before `first` stay as they are.
void polish(Priced &candidate, int64_t trials, size_t first = 0) {
  const search::Problem &problem = candidate.grid->problem();
  for (bool hasChanged = true; hasChanged;) {
    hasChanged = false;
    for (size_t v = first; v < problem.variables.size(); ++v)
      for (unsigned option = 0; option < problem.variables[v].options.size();
           ++option) {
        if (option == candidate.choice[v])
          continue;
        search::Choice choice = candidate.choice;
        choice[v] = option;
        search::Amounts amounts = search::amountsOf(problem, choice);
        // Skip the simulation if the change does not fit, or if the compute or
        // the comm stream alone takes longer than the best step.
        if (amounts.memory > problem.memoryLimit ||
            amounts.seconds() > candidate.seconds)
          continue;
        if (trials-- <= 0)
          return;
        if (candidate.grid->secondsOf(choice, candidate.bucketBytes) >=
            candidate.seconds)
          continue;
        candidate = Priced(
            {candidate.kind, candidate.grid, choice, candidate.bucketBytes});
        hasChanged = true;
      }
  }
}

/// Tries other bucket sizes: large buckets pay less latency, and small ones are
/// sent earlier. Returns true if it has changed the size.
bool chooseBuckets(Priced &candidate) {
  bool hasChanged = false;
  // The smallest and the largest size are left to Neighbours.cpp.
  for (int64_t bytes = 4 * Tuning::kLeastBucket; bytes < Tuning::kMostBucket;
       bytes *= 4)
    if (Priced other({candidate.kind, candidate.grid, candidate.choice, bytes});
        (1 + Tuning::kSmallFeature) * other.seconds < candidate.seconds) {
      candidate = std::move(other);
      hasChanged = true;
    }
  return hasChanged;
}

/// Returns a lower bound on the seconds of a step, by taking the cheapest
/// option of each variable and of each edge independently.
double quickBound(const search::Problem &problem) {
  search::Amounts sum = problem.base;
  auto addLeast = [&](const std::vector<search::Amounts> &list) {
    search::Amounts least = list.front();
    for (const search::Amounts &amounts : list) {
      least.serial = std::min(least.serial, amounts.serial);
      least.overlapped = std::min(least.overlapped, amounts.overlapped);
    }
    sum.serial += least.serial;
    sum.overlapped += least.overlapped;
  };
  for (const search::Variable &variable : problem.variables)
    addLeast(variable.options);
  for (const search::Edge &edge : problem.edges)
    addLeast(edge.amounts);
  return sum.seconds();
}

/// Prices each way in which all layers can use the grid's axes alike. Sets
/// `modelParallel`, and keeps the best way in `uniform`.
void tryUniform(const std::shared_ptr<GridProblem> &grid, int64_t bucketBytes,
                bool isOnlyGrid, Priced &modelParallel, Priced &uniform) {
  const char *roles[] = {"batch", "model", "domain"};
  size_t axes = grid->shape().sizes.size();
  size_t uses = axes == 1 ? 3 : 9;
  for (size_t use = 0; use < uses; ++use) {
    std::vector<std::string> wanted = {roles[use % 3]};
    if (axes > 1)
      wanted.emplace_back(roles[use / 3]);
    wanted.resize(axes, "batch");
    // One role on all axes is the same as on a grid of one axis.
    bool isPure = llvm::all_equal(wanted);
    if (axes > 1 && isPure && !isOnlyGrid)
      continue;
    bool isModelParallel = isPure && wanted[0] == "model";
    search::Choice choice = grid->uniform(wanted);
    search::Amounts amounts = search::amountsOf(grid->problem(), choice);
    // The time of the busier stream is a lower bound on the step.
    if (!isModelParallel && uniform.grid && uniform.fits &&
        (amounts.memory > grid->problem().memoryLimit ||
         amounts.seconds() >= uniform.seconds))
      continue;
    Priced made(
        {isModelParallel ? PlanKind::modelParallel : PlanKind::uniformGrid,
         grid, choice, bucketBytes});
    if (isModelParallel)
      modelParallel = made;
    if (isBetter(made, uniform))
      uniform = std::move(made);
  }
}

/// Returns the solution of each grid that may beat `known` seconds, the best
/// first.
std::vector<Priced> solve(llvm::ArrayRef<std::shared_ptr<GridProblem>> grids,
                          int64_t bucketBytes, double known) {
  std::vector<std::pair<double, size_t>> order;
  for (auto [i, grid] : llvm::enumerate(grids))
    order.emplace_back(quickBound(grid->problem()), i);
  llvm::sort(order);
  std::vector<Priced> solutions;
  for (auto [bound, index] : order) {
    const std::shared_ptr<GridProblem> &grid = grids[index];
    if (bound >= known)
      break;
    Progress::note("solving the grid " + grid->shape().text());
    search::EliminationOptions limits = limitsOf(grid->problem(), grids.size());
    search::Solution solution, serial;
    llvm::parallelFor(0, 2, [&](size_t i) {
      if (i == 0)
        solution = search::solveByElimination(grid->problem(), limits);
      else
        serial =
            search::solveByElimination(withoutOverlap(grid->problem()), limits);
    });
    Priced best({PlanKind::solved, grid, solution.choice, bucketBytes});
    // The solution without overlap cannot win if even the bound with overlap is
    // too slow.
    if (solution.status != search::Status::doesNotFit &&
        solution.lowerBound < known)
      if (Priced other({PlanKind::solved, grid, serial.choice, bucketBytes});
          isBetter(other, best))
        best = std::move(other);
    if (best.fits)
      known = std::min(known, best.seconds);
    solutions.push_back(std::move(best));
  }
  llvm::stable_sort(solutions, isBetter);
  return solutions;
}

} // namespace

GridShape tensorParallelGrid(int64_t ranks, int64_t modelRanks) {
  if (modelRanks == ranks)
    return {{"model"}, {ranks}};
  return {{"data", "model"}, {ranks / modelRanks, modelRanks}};
}

search::Choice searchFastestSplits(GridProblem &grid) {
  search::Problem problem = withoutOverlap(grid.problem());
  problem.memoryLimit = HUGE_VAL;
  search::Choice choice =
      search::solveByElimination(problem, limitsOf(problem, 1)).choice;
  std::fill(choice.begin() + grid.step().numDecisions, choice.end(), 0);
  return choice;
}

search::Choice searchSyncMethods(const Splits &splits) {
  const StepGraph &graph = splits.grid->step();
  Priced best(splits);
  polish(best, Tuning::kPolishedOperations / std::max(graph.numOperations, 1),
         size_t(graph.numDecisions));
  return best.choice;
}

std::vector<GridShape> gridsOf(int64_t ranks, int64_t devicesPerNode) {
  std::vector<GridShape> grids;
  auto add = [&](std::vector<std::string> names, std::vector<int64_t> sizes) {
    grids.push_back({std::move(names), std::move(sizes)});
  };
  add({"data"}, {ranks});
  for (int64_t pr = 2; pr < ranks; ++pr) {
    if (ranks % pr != 0)
      continue;
    // Neighbours along the last axis share a node.
    add({"pc", "pr"}, {ranks / pr, pr});
    if (devicesPerNode > 1 && ranks > devicesPerNode)
      add({"pr", "pc"}, {pr, ranks / pr});
  }
  return grids;
}

search::Choice searchLeanSplits(GridProblem &grid, MemoryShares shares,
                                size_t grids) {
  search::Problem problem = grid.leanProblem(shares);
  return search::solveByElimination(problem, limitsOf(problem, grids)).choice;
}

std::vector<Splits>
searchSplits(llvm::ArrayRef<std::shared_ptr<GridProblem>> grids,
             const PlannerOptions &options) {
  Progress::note("pricing the splits of all layers");
  LLVM_DEBUG(llvm::dbgs() << "searching the splits of " << grids.size()
                          << " grids of " << options.ranks << " ranks\n");
  // Most of a short search is pricing options, which grids do not share.
  llvm::parallelFor(0, grids.size(), [&](size_t i) { grids[i]->problem(); });

  const int64_t bucketBytes = options.constraints.bucketBytes;
  const std::shared_ptr<GridProblem> &first = grids.front();
  Priced modelParallel, uniform;
  for (const std::shared_ptr<GridProblem> &grid : grids)
    tryUniform(grid, bucketBytes,
               grid == first && options.constraints.zeroGroup > 0,
               modelParallel, uniform);
  std::vector<Priced> solutions =
      solve(grids, bucketBytes, uniform.fits ? uniform.seconds : HUGE_VAL);
  solutions.resize(std::min(solutions.size(), Tuning::kMostGrids));
  if (!solutions.empty() && solutions.front().fits) {
    Priced &best = solutions.front();
    int64_t changes = Tuning::kPolishedOperations /
                      std::max<int64_t>(first->step().numOperations, 1);
    polish(best, changes);
    // The best splits depend on the bucket size, and the other way round.
    if (bucketBytes == 0 && chooseBuckets(best))
      polish(best, changes);
  }

  std::vector<Splits> list;
  for (const Priced &each : {modelParallel, uniform})
    if (each.grid)
      list.push_back(each);
  llvm::append_range(list, solutions);
  // The solver spreads latency over full buckets, and so can miss that a small
  // model is fastest without any collective.
  if (options.triesReplication)
    list.push_back({PlanKind::solved, first,
                    first->uniform(std::vector<std::string>(
                        first->shape().sizes.size(), "-")),
                    bucketBytes});
  return list;
}

} // namespace partita::planner
