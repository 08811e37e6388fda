//===- Defaults.cpp - Cuts and micro-batches by default -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/Defaults.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/Dist/Interfaces/PlanSettings.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/NN/IR/NNOps.h"
#include "passes/Analysis/Cost/CallCost.h"
#include <map>
#include <set>

using namespace mlir;

namespace partita::stages {

static int64_t batchOrOne(func::FuncOp step) {
  return std::max<int64_t>(nn::batchOf(step).value_or(1), 1);
}

static int64_t partsOn(dist::GridAttr grid, ArrayRef<Attribute> axes,
                       int64_t width) {
  int64_t parts = 1;
  for (Attribute axis : axes)
    parts *= width > 0 && axis == grid.getAxes().front()
                 ? width
                 : grid.getAxisSize(cast<StringAttr>(axis));
  return parts;
}

int64_t batchShardsOf(func::FuncOp step, int64_t width) {
  int64_t shards = 1;
  for (BlockArgument input : step.getArguments())
    shards = std::max(
        shards, partsOn(dist::gridOf(step), dist::batchAxesOf(input), width));
  return shards;
}

int64_t microBatchSamplesOf(func::FuncOp step) {
  auto given = step->getParentOp()->getAttrOfType<DenseI64ArrayAttr>(
      dist::kMicroBatchAttr);
  if (!given)
    return batchOrOne(step);
  int64_t samples = 0;
  for (int64_t size : given.asArrayRef())
    samples += std::min(size, batchOrOne(step));
  if (given.size() == 1)
    samples *= batchShardsOf(step);
  return std::clamp<int64_t>(samples, 1, batchOrOne(step));
}

int64_t countMicroBatches(func::FuncOp step) {
  return llvm::divideCeilSigned(batchOrOne(step), microBatchSamplesOf(step));
}

std::vector<int64_t> defaultMicroBatches(func::FuncOp step) {
  // With four for each pipeline rank, less than a fifth of a step is idle.
  constexpr int64_t kPerPipeRank = 4;
  // Batch norm loses accuracy quickly below this (Wu and He, "Group
  // Normalization", ECCV 2018).
  constexpr int64_t kLeastForBatchNorm = 8;
  int64_t batch = batchOrOne(step), shards = batchShardsOf(step);
  int64_t share = llvm::divideCeilSigned(batch, shards);
  bool hasBatchNorm = !step.getOps<nn::VarianceOp>().empty();
  int64_t least =
      llvm::divideCeilSigned(share, dist::PipelineAttr::kMostMicroBatches);
  if (hasBatchNorm)
    least = std::clamp(llvm::divideCeilSigned(kLeastForBatchNorm, shards),
                       least, share);
  std::vector<int64_t> sizes;
  int64_t most =
      share / (kPerPipeRank * dist::PipelineAttr::of(step).getNumPipeRanks());
  do {
    // A size that divides the share makes the last micro-batch like the others.
    most = std::max(most, least);
    int64_t size = most;
    while (share % size != 0 && size > std::max(least, (most + 1) / 2))
      --size;
    if (share % size != 0)
      size = most;
    most = size == least ? 0 : size / 2;
    // Batch norm cannot normalize a last micro-batch of one sample.
    while (hasBatchNorm && size < share && batch % (size * shards) == 1)
      ++size;
    sizes.push_back(size);
  } while (most > 0);
  return sizes;
}

/// Returns the share of the parameters' bytes that model splits leave a rank.
static double parameterShareOf(ModuleOp module, int64_t width) {
  double whole = 1, own = 1;
  for (auto variable : module.getOps<nn::VariableOp>()) {
    auto bytes = double(nn::byteSize(variable.getTensorType()));
    whole += bytes;
    if (auto layout =
            variable->getAttrOfType<dist::LayoutAttr>(dist::kLayoutAttr))
      for (ArrayAttr axes : layout.getDims())
        bytes /= double(partsOn(dist::gridOf(module), axes.getValue(), width));
    own += bytes;
  }
  return own / whole;
}

static double totalOf(ArrayRef<LayerSeconds> seconds) {
  double total = 0;
  for (const LayerSeconds &layer : seconds)
    total += layer.total();
  return total;
}

/// The node of each rank of a pipeline rank.
using NodeSet = SmallVector<int64_t>;

/// Ranks send their shards at once, as far as they have ports of their own.
static cost::AlphaBeta linkBetweenNodes(const cost::Machine &machine,
                                        const NodeSet &from,
                                        const NodeSet &to) {
  bool isInside = from == to || (llvm::all_equal(from) && llvm::all_equal(to) &&
                                 from[0] == to[0]);
  cost::AlphaBeta narrowest;
  for (const NodeSet *nodes : {&from, &to}) {
    cost::AlphaBeta link = cost::linkOfMessages(
        machine, !isInside, llvm::count(*nodes, nodes->front()));
    link.beta /= double(nodes->size());
    if (link.beta >= narrowest.beta)
      narrowest = link;
  }
  return narrowest;
}

CutProblem cutProblemOf(func::FuncOp step, const LayerChain &chain,
                        const cost::Machine &machine) {
  auto module = step->getParentOfType<ModuleOp>();
  auto pipeline = dist::PipelineAttr::of(module);
  auto settings = dist::PlanSettings::of(module);
  dist::GridAttr grid = dist::fullGridOf(module);
  std::vector<int64_t> devices =
      cost::devicesOfRanks(grid.getNumRanks(), settings.devices);
  int64_t samples = microBatchSamplesOf(step);

  CutProblem problem;
  problem.placement = settings.pipeline.placement;
  problem.microBatches = countMicroBatches(step);
  problem.samples = double(samples);
  problem.recomputes = !settings.recompute.empty();
  for (int64_t stage = 0; stage < pipeline.getNumStages(); ++stage)
    problem.inFlight.push_back(dist::microBatchesInFlight(
        pipeline.getOrder(), pipeline.getWarmup(), problem.placement, stage,
        problem.microBatches));

  std::map<std::pair<size_t, int64_t>, std::vector<LayerSeconds>> known;
  std::vector<NodeSet> nodes(pipeline.getNumPipeRanks());
  // Under a model split, each rank of a batch shard receives all of it.
  SmallVector<double> copies;
  for (int64_t index = 0; index < pipeline.getNumPipeRanks(); ++index) {
    int64_t width = pipeline.getWidths() ? pipeline.getWidths()[index] : 0;
    int64_t ranks = grid.getSubGrid(index).getNumRanks();
    int64_t shards = batchShardsOf(step, width);
    int64_t own = llvm::divideCeilSigned(samples, shards);
    PipeRank &rank = problem.ranks.emplace_back();
    for (int64_t device :
         ArrayRef(devices).slice(grid.getFirstRank(index), ranks)) {
      cost::DevicePlace place = cost::placeOf(machine, device);
      const cost::DeviceGroup &group = machine.groups[place.group];
      std::vector<LayerSeconds> &seconds = known[{place.group, own}];
      if (seconds.empty())
        seconds = chain.secondsOn(
            group, own,
            group.isHost()
                ? cost::Load{group.threadsOf(group.devices), group.devices}
                : cost::Load());
      if (rank.seconds.empty() || totalOf(seconds) > totalOf(rank.seconds))
        rank.seconds = seconds;
      rank.memory = std::min(rank.memory, group.kind.memory);
      nodes[index].push_back(place.node);
    }
    // The ranks of one batch shard divide its layers.
    double share = double(shards) / double(ranks);
    for (LayerSeconds &layer : rank.seconds)
      layer = {share * layer.forward, share * layer.inputGradient,
               share * layer.weightGradient};
    rank.samples = share * double(own);
    rank.overlapsMessages =
        ranks == shards && (ranks == 1 || settings.zeroStage() < 2);
    copies.push_back(double(ranks) / double(shards));
    double held = parameterShareOf(module, width);
    double sharded = held / double(settings.zeroGroup > 0
                                       ? std::min(settings.zeroGroup, shards)
                                       : shards);
    rank.stateShare = settings.zeroStage() >= 1 ? sharded : held;
    rank.gradientShare = settings.zeroStage() >= 2 ? sharded : held;
    rank.valueShare = settings.zeroStage() >= 3 ? sharded : held;
    const cost::LinkKind &link =
        llvm::all_equal(nodes[index]) ? machine.inside : machine.between;
    rank.secondsPerGradientByte =
        2 * held * link.cost.beta * double(shards - 1) / double(shards);
  }
  double wire = dist::wireShareOf(module);
  problem.link = [&machine, nodes, copies, wire](int64_t from, int64_t to) {
    cost::AlphaBeta link = linkBetweenNodes(machine, nodes[from], nodes[to]);
    link.beta *= wire * copies[to];
    return link;
  };
  return problem;
}

std::vector<int> cutWithoutMachine(func::FuncOp step, const LayerChain &chain) {
  constexpr double kTolerance = 1.1;
  cost::Machine machine = cost::nominalMachine(
      cost::ranksOf(step->getParentOfType<ModuleOp>()), cost::DeviceType::cpu);
  machine.groups.front().kind.memory = HUGE_VAL;
  CutProblem nominal = cutProblemOf(step, chain, machine), slow = nominal;
  Cuts balanced = findCuts(chain, nominal);
  double busiest = *llvm::max_element(balanced.linkSeconds),
         slowest = *llvm::max_element(balanced.computeSeconds);
  std::vector<int> first = balanced.firstLayers;
  // These links take so many times as long as the stages of the balanced cuts.
  for (double ratio : {1.25, 2.0, 4.0}) {
    if (busiest <= 0 || busiest >= ratio * slowest)
      continue;
    slow.link = [&](int64_t from, int64_t to) {
      cost::AlphaBeta link = nominal.link(from, to);
      link.beta *= ratio * slowest / busiest;
      return link;
    };
    std::vector<int> tried = findCuts(chain, slow).firstLayers;
    if (evaluateCuts(chain, nominal, tried).seconds >
        kTolerance * balanced.seconds)
      break;
    first = std::move(tried);
  }
  return first;
}

} // namespace partita::stages
