//===- PipelineCandidate.cpp - From an estimate to a candidate ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// PipelinePlanner works with shapes and cuts, while trials and reports know
// only candidates. This file translates the former into the latter, with the
// loads of stages, pipeline ranks and device groups.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Plan/Search/PipelinePlanner.h"
#include <ranges>

namespace partita::planner {

/// Sums up pipeline ranks by the groups of the machine that they lie on.
static std::vector<GroupLoad> groupsOf(const Candidate &candidate,
                                       const cost::Machine &machine,
                                       const RankLoads &loads, int64_t batch) {
  std::map<size_t, GroupLoad> groups;
  auto all = double(candidate.numRanks());
  for (auto [index, rank] : llvm::enumerate(candidate.pipeRanks))
    for (int64_t device : rank.devices) {
      size_t place = cost::placeOf(machine, device).group;
      GroupLoad &group = groups[place];
      group.group = place;
      group.device = machine.groups[place].kind.name;
      group.capacity = machine.groups[place].kind.memory;
      ++group.ranks;
      group.batchShare += 1 / all;
      group.stateShare +=
          dist::zeroStageOf(loads.shape.method) > 0 ? 1 / all : 0;
      group.microBatch =
          std::max(group.microBatch, loads.samplesOf(int64_t(index)));
      group.trips = loads.shape.microBatches;
      group.samples = std::min(group.microBatch * group.trips, batch);
      group.memory = std::max(group.memory, rank.memory);
      group.host = std::max(group.host, rank.host);
      group.persistent = std::max(group.persistent, rank.persistent);
      group.idle += (rank.idle - group.idle) / double(group.ranks);
    }
  return std::ranges::to<std::vector>(std::views::values(groups));
}

Candidate PipelinePlanner::describe(const Proposal &proposal) const {
  const PipelineShape &shape = proposal.shape;
  const PipelineEstimate &estimate = proposal.estimate;
  const ChainCost &chainCost = *shape.costs;
  const Boundaries &cuts = estimate.cuts;
  const dist::PipelineChoice &given = options.constraints.pipeline;
  RankLoads loads = loadsOf(shape);
  Candidate made;
  made.kind = PlanKind::pipeline;
  made.grid = chainCost.footprint.grid;
  made.name = nameOf(made.kind, made.grid->shape());
  made.choice = chainCost.footprint.choice;
  made.bucketBytes = options.constraints.bucketBytes;
  made.fits = estimate.fits();

  Setup &setup = made.setup;
  made.extra = extra;
  setup.overrideWith(settings);
  setup.makeExact();
  setup.zero = dist::zeroStageOf(shape.method);
  setup.microBatch.assign(graph.microBatch.begin(), graph.microBatch.end());
  if (graph.microBatch.empty() && savings.canAccumulate && savings.isExact)
    setup.microBatch = {shape.samples};
  dist::PipelineChoice &pipeline = setup.pipeline;
  pipeline.stages = loads.numStages();
  pipeline.style.reset();
  pipeline.placement = *shape.placement;
  pipeline.order = shape.order;
  pipeline.warmup = shape.warmup;
  // The estimate only approximates cuts that are not among those of the chain.
  std::vector<std::string> names =
      chain.namesOf(llvm::ArrayRef(cuts).drop_back());
  if (given.rules.empty() && given.firstLayers.empty())
    pipeline.firstLayers = names;
  bool areCutsOwn = given.rules.empty() && pipeline.firstLayers == names;

  const GridShape &grid = made.grid->shape();
  int64_t inner = grid.numRanks() / grid.sizes.front();
  auto trips = double(shape.microBatches);
  setup.devices.clear();
  pipeline.widths.clear();
  for (auto [rank, load] : llvm::zip(*shape.division, estimate.ranks)) {
    llvm::append_range(setup.devices, rank.devices);
    pipeline.widths.push_back(rank.size() / inner);
    double busy = trips * load.compute + load.update;
    made.pipeRanks.push_back({rank.devices, rank.slowest->group.kind.name,
                              load.memory, load.persistent, rank.memory,
                              std::max(0.0, 1 - busy / estimate.seconds),
                              trips * load.link, load.offloaded.total()});
  }
  made.hourPrice = cost::selectDevices(machine, setup.devices).price();
  if (llvm::all_equal(pipeline.widths))
    pipeline.widths.clear();
  if (options.constraints.devices.empty() &&
      setup.devices == cost::devicesOfRanks(int64_t(setup.devices.size())))
    setup.devices.clear();
  made.groups = groupsOf(made, machine, loads, graph.batch);

  const Replays &replays = chainCost.replays;
  for (auto [stage, rank] : llvm::enumerate(*shape.placement)) {
    int begin = cuts[stage], end = cuts[stage + 1];
    const pipeline::StageSeconds &seconds = estimate.stages.seconds[stage];
    StageLoad &load = made.stages.emplace_back();
    load.pipeRank = rank;
    load.layers = areCutsOwn ? chain.describe(begin, end) : "";
    load.forwardSeconds = seconds.forward;
    load.backwardSeconds = seconds.backward + seconds.weights;
    load.inFlight = estimate.inFlight[stage];
    load.recomputed =
        replays.curve.workAt(estimate.stages.fractions[stage]) *
        loads.secondsOf(rank).replay(begin, end) /
        std::max(loads.secondsOf(rank).forward(begin, end), 1e-15);
    if (end == chain.size() || (*shape.placement)[stage + 1] == rank)
      continue;
    load.sentBytes = double(loads.samplesOf(rank)) * chainCost.cutBytes[end];
    load.sendSeconds =
        loads.linkAfter(int64_t(stage)).message(chainCost.cutBytes[end]);
  }
  setup.recompute =
      recompute::Fraction{replays.fraction.patterns, estimate.stages.fractions}
          .values();

  // Each layer keeps the figures that it has on the ranks of its stage.
  Estimate &whole = made.estimate =
      made.grid->estimate(made.choice, made.bucketBytes);
  for (LayerEstimate &layer : whole.layers)
    if (!layer.sync.empty() && !layer.isSyncGiven)
      layer.sync = stringifySyncMethod(shape.method);
  const RankLoad &fullest = *llvm::max_element(
      estimate.ranks, [](auto &a, auto &b) { return a.memory < b.memory; });
  const RankLoad &busiest = *llvm::max_element(
      estimate.ranks, [](auto &a, auto &b) { return a.compute < b.compute; });
  double reshards =
      whole.activations / std::max(whole.compute + whole.activations, 1e-15);
  whole.seconds = estimate.seconds;
  whole.compute = trips * busiest.compute * (1 - reshards);
  whole.gradients /= double(shape.division->size());
  whole.exposed = std::min(busiest.update, whole.gradients);
  whole.activations =
      std::max(0.0, whole.seconds - whole.compute - whole.exposed);
  whole.memory = fullest.memory;
  whole.persistent = fullest.persistent;
  return made;
}

} // namespace partita::planner
