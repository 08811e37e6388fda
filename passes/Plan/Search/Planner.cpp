//===- Planner.cpp - The search for a plan --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// All grids, baselines, and the comparison.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Planner.h"
#include "passes/Plan/Request/PlanRequest.h"
#include "passes/Plan/Search/Log.h"
#include "passes/Plan/Search/Progress.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Parallel.h"
#include <cmath>
#include <numeric>

namespace partita::planner {

namespace {

Candidate makeCandidate(std::string name, std::shared_ptr<GridProblem> grid,
                        search::Choice choice, int64_t bucketBytes) {
  Candidate made;
  made.name = std::move(name);
  made.bucketBytes = bucketBytes;
  made.estimate = grid->estimate(choice, bucketBytes);
  made.fits = search::amountsOf(grid->problem(), choice).memory <=
              grid->problem().memoryLimit;
  made.grid = std::move(grid);
  made.choice = std::move(choice);
  return made;
}

/// Whether `a` is to be preferred: it fits, then it is faster.
bool isBetter(const Candidate &a, const Candidate &b) {
  if (!b.grid || a.fits != b.fits)
    return a.fits || !b.grid;
  return a.fits ? a.estimate.seconds < b.estimate.seconds
                : a.estimate.memory < b.estimate.memory;
}

/// The problem without overlap: what is hidden counts as if it were not. Its
/// solution is better where little computation stands beside the gradients.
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
  constexpr size_t kSmall = 320;
  search::EliminationOptions options;
  if (problem.variables.size() * grids <= kSmall)
    return options;
  options.widestFrontier = 12;
  options.largestTable = 1u << 15;
  return options;
}

/// Tries every option of every decision of a plan that fits on the simulated
/// step, so many times.
void polish(Candidate &candidate, int64_t trials) {
  const search::Problem &problem = candidate.grid->problem();
  for (bool hasChanged = true; hasChanged;) {
    hasChanged = false;
    for (size_t v = 0; v < problem.variables.size(); ++v)
      for (unsigned option = 0; option < problem.variables[v].options.size();
           ++option) {
        if (option == candidate.choice[v])
          continue;
        search::Choice choice = candidate.choice;
        choice[v] = option;
        search::Amounts amounts = search::amountsOf(problem, choice);
        // What the model of two streams rules out is not played.
        if (amounts.memory > problem.memoryLimit ||
            amounts.seconds() > candidate.estimate.seconds)
          continue;
        if (trials-- <= 0)
          return;
        if (candidate.grid->secondsOf(choice, candidate.bucketBytes) >=
            candidate.estimate.seconds)
          continue;
        candidate = makeCandidate(candidate.name, candidate.grid, choice,
                                  candidate.bucketBytes);
        hasChanged = true;
      }
  }
}

/// Tries sizes of buckets: large ones share latency, small ones leave early.
/// Returns whether another size is better.
bool chooseBuckets(Candidate &candidate) {
  constexpr int64_t kLeast = 64 << 10, kMost = 64 << 20, kStep = 4;
  // What is closer than that decides nothing.
  constexpr double kWorthwhile = 0.995;
  bool hasChanged = false;
  for (int64_t bytes = kLeast; bytes <= kMost; bytes *= kStep) {
    if (candidate.grid->secondsOf(candidate.choice, bytes) >
        kWorthwhile * candidate.estimate.seconds)
      continue;
    candidate =
        makeCandidate(candidate.name, candidate.grid, candidate.choice, bytes);
    hasChanged = true;
  }
  return hasChanged;
}

/// Seconds that no plan of the grid stays below: every variable and every pair
/// takes its own best.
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

/// Every use of the axes that is the same for all layers.
void tryUniform(const std::shared_ptr<GridProblem> &problem,
                const PlannerOptions &options, Candidate &dataParallel,
                Candidate &modelParallel, Candidate &uniform) {
  const char *roles[] = {"batch", "model", "domain"};
  size_t axes = problem->shape().sizes.size();
  size_t uses = axes == 1 ? 3 : 9;
  for (size_t use = 0; use < uses; ++use) {
    std::vector<std::string> wanted = {roles[use % 3]};
    if (axes > 1)
      wanted.push_back(roles[use / 3]);
    wanted.resize(axes, "batch");
    bool isPure = llvm::all_equal(wanted);
    // The same as on a grid of one axis, unless ZeRO groups rule that out.
    if (axes > 1 && isPure &&
        (options.constraints.zeroGroup == 0 || dataParallel.grid))
      continue;
    Candidate *pure = !isPure                ? nullptr
                      : wanted[0] == "batch" ? &dataParallel
                      : wanted[0] == "model" ? &modelParallel
                                             : nullptr;
    search::Choice choice = problem->uniform(wanted);
    search::Amounts amounts = search::amountsOf(problem->problem(), choice);
    // What two busy streams cannot do faster than the best so far is not
    // played.
    if (!pure && uniform.grid && uniform.fits &&
        (amounts.memory > problem->problem().memoryLimit ||
         amounts.seconds() >= uniform.estimate.seconds))
      continue;
    Candidate made = makeCandidate("best uniform grid", problem, choice,
                                   options.constraints.bucketBytes);
    if (pure) {
      *pure = made;
      pure->isDataParallel = wanted[0] == "batch";
      pure->name = wanted[0] == "batch" ? "data parallel" : "model parallel";
    }
    if (isBetter(made, uniform))
      uniform = std::move(made);
  }
}

} // namespace

double Candidate::score(double worthwhile) const {
  constexpr double kAnyStage = 0.007, kEachStage = 0.001;
  double ofZero = setup.zero > 0 ? kAnyStage + kEachStage * *setup.zero : 0;
  return seconds() * extra.surcharge() *
         (1 + std::max(isDataParallel ? 0 : worthwhile, ofZero));
}

double Candidate::fullness() const {
  double most = host.fits() ? 0 : host.bytes / std::max(host.capacity, 1.0);
  for (const GroupLoad &group : groups)
    most = std::max(most, group.memory / group.capacity);
  return most;
}

int64_t Candidate::numRanks() const {
  if (const dist::PipelineChoice &stages = setup.pipeline;
      pipeRanks.empty() && stages.hasStages())
    return plan::ranksOfPipeline(stages, grid->shape().numRanks());
  int64_t ranks = 0;
  for (const PipeRankLoad &each : pipeRanks)
    ranks += int64_t(each.devices.size());
  return pipeRanks.empty() ? grid->shape().numRanks() : ranks;
}

std::string Candidate::gridText() const {
  std::string text = grid->shape().text();
  if (pipeRanks.empty())
    return text;
  if (const std::vector<int64_t> &widths = setup.pipeline.widths;
      !widths.empty())
    text += llvm::formatv(" (widths {0:$[,]})", llvm::iterator_range(widths));
  return "pipe = " + std::to_string(pipeRanks.size()) + ", " + text;
}

/// The solver's bound holds for estimates only: fusion makes a scheduled step
/// shorter than the sum of its operations. This one counts only the work that
/// no pass removes.
///
/// A step is no shorter than any weighted mean of the ranks' busy times. With
/// weights by speed, each operation adds least to that on some kind of device.
double lowerBoundOf(const StepGraph &graph, const RankCosts &devices) {
  std::vector<double> counts(graph.signatures.size(), 0);
  for (const Operation &operation : graph.operations)
    ++counts[operation.signature];
  std::vector<double> least(graph.signatures.size(), HUGE_VAL);
  double speed = 0;
  for (const DeviceCost &device : devices.kinds) {
    double perSample = HUGE_VAL;
    for (auto [samples, seconds] : device.group.profile.points)
      perSample = std::min(perSample, seconds / double(samples));
    // The simulator takes turns on a core out of measured times.
    if (device.coresOfRank > 0)
      perSample *=
          std::min(1.0, device.coresOfRank / double(device.load.threads));
    std::vector<double> seconds;
    for (auto [count, each] : llvm::zip(counts, graph.signatures)) {
      double &own = seconds.emplace_back(0);
      if (!cost::isContraction(each.kernel))
        continue;
      cost::LaunchShape shape = cost::launchShape(
          each.kernel, each.operands, each.results, each.attributes);
      own = count * (std::isinf(perSample)
                         ? cost::unavoidableSeconds(shape, device.group.kind)
                         : perSample * shape.operations / graph.sampleFlops);
    }
    double whole = std::accumulate(seconds.begin(), seconds.end(), 0.0);
    if (!(whole > 0))
      return 0;
    speed += double(device.ranks) / whole;
    for (auto [share, own] : llvm::zip(least, seconds))
      share = std::min(share, own / whole);
  }
  return std::accumulate(least.begin(), least.end(), 0.0) / speed;
}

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

SplitSearch searchSplits(llvm::ArrayRef<std::shared_ptr<GridProblem>> problems,
                         const PlannerOptions &options) {
  const StepGraph &graph = problems.front()->step();
  PlanResult result;
  result.grids = int(problems.size());
  Progress::note("pricing the splits of all layers");
  LLVM_DEBUG(llvm::dbgs() << "searching the splits of " << problems.size()
                          << " grids of " << options.ranks << " ranks\n");
  // Most of a short search is pricing options, which grids do not share.
  llvm::parallelFor(0, problems.size(),
                    [&](size_t i) { problems[i]->problem(); });
  Candidate dataParallel, modelParallel, uniform;
  for (const std::shared_ptr<GridProblem> &problem : problems)
    tryUniform(problem, options, dataParallel, modelParallel, uniform);
  // The most promising grids first; those that cannot be better than what is
  // known are not solved.
  std::vector<std::pair<double, size_t>> order;
  for (auto [i, problem] : llvm::enumerate(problems))
    order.push_back({quickBound(problem->problem()), i});
  llvm::sort(order);
  Candidate best;
  double known =
      uniform.grid && uniform.fits ? uniform.estimate.seconds : HUGE_VAL;
  double solverBound = HUGE_VAL;
  for (auto [bound, index] : order) {
    const std::shared_ptr<GridProblem> &problem = problems[index];
    if (bound >= known) {
      LLVM_DEBUG(llvm::dbgs()
                 << "dropped the grid " << problem->shape().text()
                 << ": its lower bound is " << stepText(bound)
                 << ", and a known plan takes " << stepText(known) << '\n');
      continue;
    }
    Progress::note("solving the grid " + problem->shape().text());
    search::EliminationOptions limits =
        limitsOf(problem->problem(), problems.size());
    search::Solution solution, serial;
    llvm::parallelFor(0, 2, [&](size_t i) {
      if (i == 0)
        solution = search::solveByElimination(problem->problem(), limits);
      else
        serial = search::solveByElimination(withoutOverlap(problem->problem()),
                                            limits);
    });
    Candidate ofGrid = makeCandidate("searched", problem, solution.choice,
                                     options.constraints.bucketBytes);
    if (solution.status != search::Status::doesNotFit) {
      if (solution.lowerBound < solverBound)
        result.how = llvm::formatv("{0}, within {1:F1} % of its optimum",
                                   solution.how, 100 * solution.gap());
      solverBound = std::min(solverBound, solution.lowerBound);
      // Where even two busy streams are too slow, one is, too.
      if (solution.lowerBound < known) {
        Candidate other = makeCandidate("searched", problem, serial.choice,
                                        options.constraints.bucketBytes);
        if (isBetter(other, ofGrid))
          ofGrid = std::move(other);
      }
      if (ofGrid.fits)
        known = std::min(known, ofGrid.estimate.seconds);
    }
    LLVM_DEBUG(llvm::dbgs() << "candidate " << figuresOf(ofGrid) << '\n');
    if (isBetter(ofGrid, best))
      std::swap(ofGrid, best);
    if (ofGrid.grid)
      result.others.push_back(std::move(ofGrid));
  }
  if (best.grid && best.fits) {
    int64_t trials =
        options.polishOperations / std::max<int64_t>(graph.numOperations, 1);
    polish(best, trials);
    // What is best depends on the buckets, and the other way round.
    if (options.constraints.bucketBytes == 0 && chooseBuckets(best))
      polish(best, trials);
  }
  // The solver spreads latency over full buckets, and so can miss that a small
  // model is fastest without any collective.
  if (options.triesReplication) {
    std::vector<std::string> unused(problems.front()->shape().sizes.size(),
                                    "-");
    Candidate replicated = makeCandidate("searched", problems.front(),
                                         problems.front()->uniform(unused),
                                         options.constraints.bucketBytes);
    if (best.grid && isBetter(replicated, best))
      result.others.push_back(std::exchange(best, replicated));
  }
  for (const Candidate &baseline : {dataParallel, modelParallel, uniform}) {
    if (!baseline.grid)
      continue;
    LLVM_DEBUG(llvm::dbgs() << "baseline " << figuresOf(baseline) << '\n');
    result.baselines.push_back(baseline);
    if (isBetter(baseline, best))
      best = baseline;
  }
  result.lowerBound = lowerBoundOf(graph, problems.front()->costs().devices());
  bool staysSimple = dataParallel.grid && dataParallel.fits && best.fits &&
                     dataParallel.estimate.seconds <=
                         best.estimate.seconds * (1 + options.worthwhile);
  result.chosen = staysSimple ? dataParallel : best;
  LLVM_DEBUG(llvm::dbgs() << "best estimate " << figuresOf(result.chosen)
                          << '\n');
  llvm::stable_sort(result.others, isBetter);
  return {std::move(result), std::move(best)};
}

} // namespace partita::planner
