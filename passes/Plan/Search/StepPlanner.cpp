//===- StepPlanner.cpp - Plans for one set of devices ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/StepPlanner.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "llvm/Support/Parallel.h"

namespace partita::planner {

namespace {

bool isPreferred(const Candidate &a, const Candidate &b) {
  if (a.fits != b.fits)
    return a.fits;
  return a.fits ? a.estimate.seconds < b.estimate.seconds
                : a.fullness() < b.fullness();
}

std::vector<GridShape> shapesOf(const StepGraph &graph,
                                const cost::Machine &machine,
                                const PlannerOptions &options) {
  if (options.grid)
    return {*options.grid};
  std::vector<GridShape> grids =
      gridsOf(options.ranks, machine.devicesOfNode());
  // What no grid can meet is refused when the plan is applied.
  auto demand = [&](auto holds) {
    if (llvm::any_of(grids, holds))
      llvm::erase_if(grids, std::not_fn(holds));
  };
  if (int64_t group = options.constraints.zeroGroup)
    demand([&](const GridShape &grid) { return grid.lastAxesOf(group) != 0; });
  // A list of micro-batch sizes needs as many batch shards. Unless groups have
  // ruled it out, there is a grid that has them along one axis.
  if (graph.microBatch.size() > 1)
    demand([&](const GridShape &grid) {
      return llvm::is_contained(grid.sizes, int64_t(graph.microBatch.size()));
    });
  return grids;
}

/// Makes the layers of a balanced estimate add up to the allocator's.
void rescale(Estimate &estimate, const Allocated &allocated) {
  const Allocated::Rank &fullest = allocated.ranks[allocated.fullest];
  auto ratio = [](double to, double from) { return from > 0 ? to / from : 0; };
  double compute = 0;
  for (const Allocated::Rank &rank : allocated.ranks)
    compute = std::max(compute, rank.busySeconds);
  double transient = ratio(fullest.memory - fullest.residentState().total(),
                           estimate.memory - estimate.persistent);
  for (LayerEstimate &layer : estimate.layers) {
    layer.compute *= ratio(compute, estimate.compute);
    layer.gradients *= ratio(allocated.gradients, estimate.gradients);
    layer.exposed *= ratio(allocated.exposed, estimate.exposed);
    layer.memory = (layer.memory - layer.persistent) * transient;
    layer.persistent *=
        ratio(fullest.residentState().total(), estimate.persistent);
    layer.memory += layer.persistent;
    if (auto method = dist::symbolizeSyncMethod(layer.sync);
        method && !layer.isSyncGiven)
      layer.sync =
          stringifySyncMethod(methodUnder(*method, allocated.setup.zeroStage(),
                                          !allocated.setup.microBatch.empty()));
  }
  estimate.seconds = allocated.seconds;
  estimate.compute = compute;
  estimate.gradients = allocated.gradients;
  estimate.exposed = allocated.exposed;
  estimate.memory = fullest.memory;
  estimate.persistent = fullest.residentState().total();
}

} // namespace

StepPlanner::StepPlanner(const StepGraph &graph, const cost::Machine &machine,
                         PlannerOptions given)
    : graph(graph), machine(machine), options(std::move(given)),
      selected(cost::selectDevices(machine, options.constraints.devices)) {
  for (const GridShape &shape : shapesOf(graph, selected, options))
    grids.push_back(std::make_shared<GridProblem>(graph, selected, shape,
                                                  options.constraints));
}

const Footprint &StepPlanner::footprintOf(const Grid &grid,
                                          const search::Choice &choice,
                                          bool followsSpeed) {
  return footprints
      .try_emplace({grid.get(), choice, followsSpeed}, grid, choice,
                   followsSpeed)
      .first->second;
}

void StepPlanner::describe(Candidate &candidate,
                           const Allocated &allocated) const {
  std::vector<int64_t> devices =
      cost::devicesOfRanks(options.ranks, options.constraints.devices);
  candidate.setup = allocated.setup;
  candidate.state = allocated.ranks[allocated.fullest].residentState();
  candidate.hourPrice = cost::selectDevices(machine, devices).price();
  double samples = 0, state = 0;
  for (const Allocated::Rank &rank : allocated.ranks) {
    samples += double(rank.samples);
    state += rank.stateShare;
  }
  candidate.groups.clear();
  for (auto [rank, device] : llvm::zip(allocated.ranks, devices)) {
    size_t index = cost::placeOf(machine, device).group;
    if (candidate.groups.empty() || candidate.groups.back().group != index)
      candidate.groups.push_back({index, machine.groups[index].kind.name});
    GroupLoad &group = candidate.groups.back();
    ++group.ranks;
    group.batchShare += double(rank.samples) / samples;
    group.stateShare += state > 0 ? rank.stateShare / state : 0;
    group.samples = std::max(group.samples, rank.samples);
    group.microBatch = std::max(group.microBatch, rank.microBatch);
    group.trips = std::max(group.trips, rank.trips);
    group.memory = std::max(group.memory, rank.memory);
    group.persistent = std::max(group.persistent, rank.residentState().total());
    group.host = std::max(group.host, rank.offloaded.total());
    group.capacity = machine.groups[index].kind.memory;
    group.idle +=
        std::max(0.0, 1 - rank.busySeconds / candidate.estimate.seconds);
  }
  for (GroupLoad &group : candidate.groups)
    group.idle /= double(group.ranks);
}

Candidate StepPlanner::candidateOf(const Recipe &recipe,
                                   const Allocated &allocated) const {
  Candidate made;
  made.name = recipe.name;
  made.isDataParallel = recipe.name == "data parallel";
  made.isAllocated = true;
  made.extra = recipe.extra;
  made.grid = recipe.footprint->grid;
  made.choice = recipe.footprint->choice;
  made.bucketBytes = options.constraints.bucketBytes;
  made.estimate = made.grid->estimate(made.choice, made.bucketBytes);
  made.fits = allocated.fits;
  rescale(made.estimate, allocated);
  describe(made, allocated);
  return made;
}

Candidate StepPlanner::asGiven(int zero, const Recomputing &recompute,
                               ExtraSavings extra) {
  const Grid &grid = grids.front();
  search::Choice first(grid->dataParallel().size(), 0);
  PlannerOptions narrowed = options.with(extra);
  narrowed.constraints.zero = zero;
  narrowed.recompute = recompute;
  const Footprint &footprint = footprintOf(grid, first);
  return candidateOf({kAsGiven.str(), &footprint},
                     allocateAsGiven(footprint, narrowed, {}));
}

/// Returns the best setup of some splits for each ZeRO stage, the best first.
std::vector<Candidate>
StepPlanner::candidatesOf(const std::string &name, const Grid &grid,
                          const search::Choice &choice, ShareRule rule,
                          const Corrections &corrections) {
  std::vector<Candidate> list;
  for (bool followsSpeed : {false, true}) {
    const Footprint &footprint = footprintOf(grid, choice, followsSpeed);
    Allocations made = allocate(footprint, options, corrections, rule);
    isShortOfMemory |= made.isShortOfMemory && name == "data parallel";
    size_t first = list.size();
    for (const Allocated &allocated : made.list)
      list.push_back(candidateOf({name, &footprint}, allocated));
    if (isPreferred(list[first], list.front()))
      std::swap(list[first], list.front());
    if (!footprint.hasUnevenShards || rule != ShareRule::speed ||
        !options.constraints.splits.empty())
      break;
  }
  return list;
}

StepPlanner::Grid StepPlanner::gridByNodes() {
  int64_t perNode = selected.devicesOfNode();
  if (!byNodes && !options.grid && options.constraints.zeroGroup == 0 &&
      perNode > 1 && options.ranks > perNode && options.ranks % perNode == 0)
    byNodes = std::make_shared<GridProblem>(
        graph, selected,
        GridShape{{"node", "data"}, {options.ranks / perNode, perNode}},
        options.constraints);
  return byNodes;
}

std::vector<Candidate>
StepPlanner::dataParallelPlans(ShareRule rule, const Corrections &corrections) {
  auto plansOn = [&](const Grid &grid) {
    return candidatesOf("data parallel", grid, grid->dataParallel(), rule,
                        corrections);
  };
  std::vector<Candidate> list = plansOn(grids.front());
  if (!isShortOfMemory || options.constraints.zero || !gridByNodes())
    return list;
  for (Candidate &each : plansOn(byNodes))
    if (each.fits && each.setup.zeroGroup > 0) {
      list.push_back(std::move(each));
      if (isPreferred(list.back(), list.front()))
        std::swap(list.back(), list.front());
    }
  return list;
}

Candidate StepPlanner::dataParallel(ShareRule rule,
                                    const Corrections &corrections) {
  return dataParallelPlans(rule, corrections).front();
}

/// The model over the last axis, whose ranks are neighbours, and the samples
/// over the others.
std::vector<std::pair<StepPlanner::Grid, search::Choice>>
StepPlanner::uniformChoices() const {
  std::vector<std::pair<Grid, search::Choice>> list;
  for (const Grid &grid : grids) {
    std::vector<std::string> roles(grid->shape().sizes.size(), "batch");
    roles.back() = "model";
    list.emplace_back(grid, grid->uniform(roles));
  }
  return list;
}

Candidate StepPlanner::quickPlan(const Corrections &corrections) {
  Candidate best = dataParallel(ShareRule::speed, corrections);
  for (const auto &[grid, choice] : uniformChoices()) {
    Candidate made = candidatesOf("best uniform grid", grid, choice,
                                  ShareRule::speed, corrections)
                         .front();
    if (isPreferred(made, best))
      best = std::move(made);
  }
  return best;
}

bool StepPlanner::describeBalanced(Candidate &candidate) {
  Allocated allocated = allocateAsGiven(
      footprintOf(candidate.grid, candidate.choice), options, {});
  describe(candidate, allocated);
  // Near the limit, the schedule shall decide.
  constexpr double kNear = 1.3;
  return !options.knowsMemory || allocated.fullness < kNear;
}

/// Completes the balanced plans if there is no reason for others.
bool StepPlanner::keepBalanced(PlanResult &result) {
  if (grids.front()->costs().devices().kinds.size() > 1 || !result.chosen.fits)
    return false;
  if (const Candidate *simple = result.dataParallel();
      simple && !simple->fits && options.knowsMemory)
    return false;
  if (!describeBalanced(result.chosen))
    return false;
  for (auto *list : {&result.baselines, &result.others})
    for (Candidate &candidate : *list) {
      candidate.setup = result.chosen.setup;
      candidate.hourPrice = result.chosen.hourPrice;
      if (&candidate == result.dataParallel() && !describeBalanced(candidate))
        return false;
    }
  return true;
}

/// The balanced search has paid for memory with splits. Other savings may be
/// cheaper, or needed as well.
const std::vector<std::pair<StepPlanner::Grid, search::Choice>> &
StepPlanner::leanSplits() {
  if (leanChoices)
    return *leanChoices;
  Savings savings = options.findSavings ? options.findSavings() : Savings();
  MemoryShares shares{1, options.constraints.zero.value_or(3)};
  if (auto recompute =
          options.recompute ? options.recompute : savings.everything)
    shares.activations = recompute->memory;
  if (savings.canAccumulate && savings.isExact && graph.microBatch.empty())
    shares.activations /=
        double(std::max<int64_t>(graph.batch / options.ranks, 1));
  std::vector<Grid> promising = {splits->best.grid};
  for (const Candidate &other : splits->result.others)
    if (promising.size() < kMostGrids &&
        !llvm::is_contained(promising, other.grid))
      promising.push_back(other.grid);
  std::vector<search::Choice> choices(promising.size());
  llvm::parallelFor(0, promising.size(), [&](size_t i) {
    choices[i] = searchLeanSplits(*promising[i], shares, grids.size());
  });
  leanChoices.emplace();
  for (auto [grid, choice] : llvm::zip(promising, choices))
    leanChoices->emplace_back(grid, choice);
  for (const auto &uniform : uniformChoices())
    if (llvm::is_contained(promising, uniform.first))
      leanChoices->push_back(uniform);
  return *leanChoices;
}

PlanResult StepPlanner::plan() {
  if (!splits)
    splits = searchSplits(grids, options);
  if (PlanResult result = splits->result; keepBalanced(result))
    return result;

  PlanResult result = splits->result;
  result.others.clear();
  isShortOfMemory = !splits->result.chosen.fits;
  std::set<std::pair<const GridProblem *, search::Choice>> seen;
  for (Candidate &baseline : result.baselines) {
    seen.emplace(baseline.grid.get(), baseline.choice);
    baseline = baseline.isDataParallel
                   ? dataParallel()
                   : candidatesOf(baseline.name, baseline.grid, baseline.choice,
                                  ShareRule::speed)
                         .front();
  }
  auto add = [&](const Grid &grid, const search::Choice &choice) {
    if (seen.emplace(grid.get(), choice).second)
      result.others.push_back(
          candidatesOf("searched", grid, choice, ShareRule::speed).front());
  };
  add(splits->best.grid, splits->best.choice);
  for (const Candidate &other :
       llvm::ArrayRef(splits->result.others).take_front(kMostGrids))
    add(other.grid, other.choice);
  isShortOfMemory |= !result.dataParallel() &&
                     grids.front()->costs().devices().kinds.size() == 1;
  if (isShortOfMemory)
    for (const auto &[grid, choice] : leanSplits())
      add(grid, choice);
  result.isShortOfMemory = isShortOfMemory;

  llvm::stable_sort(result.others, isPreferred);
  result.chosen = *llvm::min_element(result.baselines, isPreferred);
  if (!result.others.empty() &&
      isPreferred(result.others.front(), result.chosen))
    result.chosen = result.others.front();
  const Candidate *simple = result.dataParallel();
  if (simple && simple->fits &&
      simple->estimate.seconds <=
          result.chosen.estimate.seconds * (1 + options.worthwhile))
    result.chosen = *simple;
  if (simple && grids.front()->costs().devices().kinds.size() > 1)
    for (auto [rule, name] :
         {std::pair(ShareRule::equal, "equal shares"),
          std::pair(ShareRule::dataSheet, "shares by data-sheet FLOP/s")})
      result.allocations.emplace_back(dataParallel(rule)).name = name;
  return result;
}

} // namespace partita::planner
