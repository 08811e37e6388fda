//===- StepPlanner.cpp - Splits and estimates without stages --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/StepPlanner.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Plan/Search/UsualLayouts.h"

namespace partita::planner {

static std::vector<GridShape> shapesOf(const StepGraph &graph,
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

/// True if plans must have as many batch shards as data parallelism has, so
/// that their micro-batches have the same samples. A list of sizes says the
/// number itself.
static bool needsAllBatchShards(const StepGraph &graph,
                                const PlannerOptions &options) {
  return options.keepsBatchShards &&
         (graph.microBatch.size() == 1 || options.acceptsBatchStatistics);
}

StepPlanner::StepPlanner(const StepGraph &graph, const cost::Machine &machine,
                         PlannerOptions given)
    : graph(graph), machine(machine), options(std::move(given)),
      selected(cost::selectDevices(machine, options.constraints.devices)),
      shapes(shapesOf(graph, selected, options)), grids(shapes.size()) {}

const StepPlanner::Grid &StepPlanner::gridAt(size_t index) {
  if (!grids[index])
    grids[index] = std::make_shared<GridProblem>(graph, selected, shapes[index],
                                                 options.constraints);
  return grids[index];
}

const Footprint &StepPlanner::footprintOf(const Grid &grid,
                                          const search::Choice &choice,
                                          bool followsSpeed) {
  return footprints
      .try_emplace({grid.get(), choice, followsSpeed}, grid, choice,
                   followsSpeed)
      .first->second;
}

//===----------------------------------------------------------------------===//
// Splits
//===----------------------------------------------------------------------===//

std::optional<StepPlanner::Sharding> StepPlanner::dataParallel() {
  const Constraints &given = options.constraints;
  if (shapes.front().sizes.size() > 1 && given.zeroGroup == 0 &&
      !given.changesAlgorithm())
    return std::nullopt;
  const Grid &grid = gridAt(0);
  return Sharding{PlanKind::dataParallel,
                  &footprintOf(grid, grid->dataParallel()), given.bucketBytes};
}

StepPlanner::Sharding StepPlanner::asGiven() {
  const Grid &grid = gridAt(0);
  search::Choice first(grid->dataParallel().size(), 0);
  return {PlanKind::given, &footprintOf(grid, first),
          options.constraints.bucketBytes};
}

bool StepPlanner::areSplitsOpen() const {
  const Constraints &given = options.constraints;
  return options.ranks > 1 && given.splits.empty() && !options.grid &&
         given.stateShares.empty() && graph.microBatch.size() <= 1;
}

std::vector<Splits> StepPlanner::usualLayouts() {
  const Constraints &given = options.constraints;
  int64_t perNode = selected.devicesOfNode();
  UsualLayouts usual(graph, gridAt(0)->costs().devices(), given, perNode);
  std::vector<Splits> list;
  auto add = [&](const plan::Degrees &layout) {
    auto grid = std::make_shared<GridProblem>(graph, selected,
                                              GridShape(layout), given);
    list.push_back(
        {layout.isDataParallel() ? PlanKind::dataParallel : PlanKind::layout,
         grid, grid->dataParallel(), given.bucketBytes});
  };
  for (const plan::Degrees &layout : usual.splitsOf(
           options.ranks, std::max(perNode, Tuning::kMostTensorAcrossNodes))) {
    add(layout);
    // Who names a stage expects its memory.
    if (!given.zero && given.zeroGroup == 0)
      llvm::for_each(usual.groupsOf(layout, perNode), add);
  }
  // With few samples, each node may compute all of them, and send nothing.
  if (graph.batch < options.ranks && perNode > 1 && options.ranks > perNode &&
      options.ranks % perNode == 0 && given.zeroGroup == 0) {
    auto grid = std::make_shared<GridProblem>(
        graph, selected,
        GridShape{{"node", "data"}, {options.ranks / perNode, perNode}}, given);
    list.push_back(
        {PlanKind::uniformGrid, grid, grid->dataParallel(), given.bucketBytes});
  }
  return list;
}

/// Returns the splits with the model over the last axis, whose ranks are
/// neighbours, and with the samples over the others.
static search::Choice withModelOverLastAxis(const GridProblem &grid) {
  std::vector<std::string> roles(grid.shape().sizes.size(), "batch");
  roles.back() = "model";
  return grid.uniform(roles);
}

/// The solver pays for memory with splits, although other savings may be
/// cheaper. So it also solves for the memory that is left after these. Where
/// even that is too much, only the splits with the least memory may fit.
std::vector<Splits> StepPlanner::leanSplits(llvm::ArrayRef<Splits> good) {
  Savings savings = options.findSavings ? options.findSavings() : Savings();
  MemoryShares shares{1, options.constraints.zero.value_or(3)};
  if (auto recompute =
          options.recompute ? options.recompute : savings.everything)
    shares.activations = recompute->memory;
  if (savings.canAccumulate && savings.isExact && graph.microBatch.empty())
    shares.activations /=
        double(std::max<int64_t>(graph.batch / options.ranks, 1));
  // With so many activations no choice fits, and the solver returns the
  // leanest.
  constexpr MemoryShares kTooMuch{1e3, 0};

  std::vector<std::pair<Grid, MemoryShares>> problems;
  std::vector<Splits> list;
  std::set<const GridProblem *> seen;
  const int64_t bucketBytes = options.constraints.bucketBytes;
  for (const Splits &each : good)
    if (seen.size() < Tuning::kMostGrids &&
        seen.insert(each.grid.get()).second) {
      problems.emplace_back(each.grid, shares);
      list.push_back({PlanKind::solved, each.grid,
                      withModelOverLastAxis(*each.grid), bucketBytes});
    }
  for (const Grid &grid : llvm::ArrayRef(grids).take_front(Tuning::kMostGrids))
    problems.emplace_back(grid, kTooMuch);
  // A grid keeps what it has priced, so its problems are solved in turn.
  for (const auto &[grid, memory] : problems)
    list.push_back({PlanKind::solved, grid,
                    searchLeanSplits(*grid, memory, grids.size()),
                    bucketBytes});
  return list;
}

std::vector<StepPlanner::Sharding> StepPlanner::otherShardings() {
  const Constraints &given = options.constraints;
  // Other splits could make all ranks one replica, which has nobody to mix
  // with.
  if (given.changesAlgorithm() || (options.ranks == 1 && dataParallel()))
    return {};
  std::vector<Splits> all;
  if (areSplitsOpen() && options.knowsMemory)
    all = usualLayouts();
  if (!options.keepsToLayouts) {
    for (size_t i = 0; i < grids.size(); ++i)
      gridAt(i);
    std::vector<Splits> solved = searchSplits(grids, options);
    llvm::append_range(all, solved);
    if (options.knowsMemory)
      llvm::append_range(all, leanSplits(solved));
    // The solver prices equal shards, but positions divide more finely among
    // unequal devices than samples or heads do.
    if (const Grid &grid = grids.front();
        areSplitsOpen() && !given.placesShards() && hasUnequalDevices())
      all.push_back({PlanKind::uniformGrid, grid,
                     grid->uniform(std::vector<std::string>{"domain"}),
                     given.bucketBytes});
  }

  if (needsAllBatchShards(graph, options)) {
    const Grid &grid = gridAt(0);
    const Splits plain{PlanKind::uniformGrid, grid, grid->dataParallel(),
                       given.bucketBytes};
    auto shardsOf = [&](const Splits &splits) {
      return footprintOf(splits.grid, splits.choice).kindOfShard.size();
    };
    llvm::erase_if(all, [&](const Splits &splits) {
      return shardsOf(splits) != shardsOf(plain);
    });
    all.push_back(plain);
  }

  // Shardings differ by their tensors' layouts and by their ZeRO groups.
  auto keyOf = [&](const Footprint &footprint) {
    const auto &layout = footprint.grid->shape().layout;
    return std::pair(footprint.shardings,
                     layout && given.zeroGroup == 0 ? layout->zeroGroup() : 0);
  };
  std::vector<Sharding> list;
  std::map<std::pair<size_t, int64_t>, size_t> places;
  if (std::optional<Sharding> plain = dataParallel())
    places[keyOf(*plain->footprint)] = SIZE_MAX;
  for (const Splits &splits : all)
    for (bool followsSpeed : {false, true}) {
      const Footprint &footprint =
          footprintOf(splits.grid, splits.choice, followsSpeed);
      auto [place, isNew] = places.try_emplace(keyOf(footprint), list.size());
      if (isNew)
        list.push_back({splits.kind, &footprint, splits.bucketBytes});
      else if (splits.kind == PlanKind::modelParallel &&
               place->second != SIZE_MAX)
        list[place->second].kind = splits.kind;
      if (!footprint.hasUnevenShards || !given.splits.empty() ||
          options.keepsToLayouts)
        break;
    }
  return list;
}

//===----------------------------------------------------------------------===//
// Candidates
//===----------------------------------------------------------------------===//

/// Makes the layers of a balanced estimate add up to the allocator's.
static void rescale(Estimate &estimate, const Allocated &allocated) {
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

/// Sums up the ranks of an allocation by the groups of the machine.
static void describeGroups(Candidate &candidate, const Allocated &allocated,
                           const cost::Machine &machine,
                           llvm::ArrayRef<int64_t> devices) {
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

Candidate StepPlanner::candidateOf(const Sharding &sharding,
                                   const Allocated &allocated) const {
  Candidate made;
  made.kind = sharding.kind;
  made.grid = sharding.footprint->grid;
  made.name = nameOf(made.kind, made.grid->shape());
  made.choice = sharding.footprint->choice;
  made.bucketBytes = sharding.bucketBytes;
  made.estimate = made.grid->estimate(made.choice, made.bucketBytes);
  made.fits = allocated.fits;
  rescale(made.estimate, allocated);
  describeGroups(
      made, allocated, machine,
      cost::devicesOfRanks(options.ranks, options.constraints.devices));
  return made;
}

Candidate StepPlanner::quickPlan(const Corrections &corrections) {
  std::optional<std::pair<Sharding, Allocated>> best;
  auto rankOf = [](const Allocated &plan) {
    return std::pair(!plan.fits, plan.fits ? plan.seconds : plan.fullness);
  };
  auto consider = [&](const Grid &grid, const search::Choice &choice) {
    const Footprint &footprint = footprintOf(grid, choice);
    Allocated made =
        allocate(footprint, options, corrections, ShareRule::speed).best;
    if (!best || rankOf(made) < rankOf(best->second))
      best.emplace(Sharding{PlanKind::uniformGrid, &footprint},
                   std::move(made));
  };
  consider(gridAt(0), gridAt(0)->dataParallel());
  if (!needsAllBatchShards(graph, options))
    for (size_t i = 0; i < grids.size(); ++i)
      consider(gridAt(i), withModelOverLastAxis(*gridAt(i)));
  return candidateOf(best->first, best->second);
}

} // namespace partita::planner
