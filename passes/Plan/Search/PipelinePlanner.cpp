//===- PipelinePlanner.cpp - Ranks the pipelines of a step ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/PipelinePlanner.h"
#include "dialects/Dist/Machine/RankDevices.h"

using llvm::ArrayRef;
using partita::dist::PipelineOrder;
using partita::dist::PlacementStyle;

namespace partita::planner {

/// The stages of all shapes that one call of `next` cuts, and the micro-batches
/// that it schedules for them.
constexpr int64_t kMostCutStages = 1200, kMostCalls = 200000;
/// With more pipeline ranks, each gets one stage unless the user asks for more.
constexpr int64_t kMostRanksWithChunks = 16;

static bool hasEqualSizes(const Division &division) {
  return llvm::all_equal(
      llvm::map_range(division, std::mem_fn(&PipeRank::size)));
}

static int64_t widestOf(const Division &division) {
  return *llvm::max_element(
      llvm::map_range(division, std::mem_fn(&PipeRank::size)));
}

static int leastLayersOf(const PlannerOptions &options) {
  const dist::PipelineChoice &given = options.constraints.pipeline;
  return given.hasStages() ? int(given.numStages()) : 2;
}

static int64_t devicesInReach(const PlannerOptions &options) {
  const std::vector<int64_t> &devices = options.constraints.devices;
  return devices.empty() ? options.ranks : *llvm::max_element(devices) + 1;
}

static GridShape gridOfPipeRank(const PlannerOptions &options, int64_t ranks,
                                int64_t modelRanks) {
  if (options.grid)
    return *options.grid;
  if (modelRanks > 1)
    return tensorParallelGrid(ranks, modelRanks);
  // ZeRO groups are the last axes of a grid.
  if (int64_t group = options.constraints.zeroGroup;
      group > 0 && group < ranks && ranks % group == 0)
    return {{"node", "data"}, {ranks / group, group}};
  return {{"data"}, {ranks}};
}

PipelinePlanner::PipelinePlanner(mlir::func::FuncOp step,
                                 const StepGraph &graph,
                                 const cost::Machine &machine,
                                 PlannerOptions problem,
                                 ArrayRef<int64_t> givenSizes)
    : graph(graph), machine(machine), options(std::move(problem)),
      savings(options.findSavings ? options.findSavings() : Savings()),
      chain(step, graph, leastLayersOf(options)),
      costs(graph, machine, devicesInReach(options)) {
  const Constraints &given = options.constraints;
  if (Boundaries cuts = chain.cutsOf(given.pipeline); !cuts.empty()) {
    cuts.push_back(chain.size());
    givenCuts = std::move(cuts);
  }

  std::vector<int64_t> devices =
      cost::devicesOfRanks(options.ranks, given.devices);
  std::vector<std::vector<int64_t>> allSizes =
      sizesOfPipeRanks(machine, devices);
  bool needsEqualSizes = given.placesShards() || given.changesAlgorithm() ||
                         graph.microBatch.size() > 1;
  bool areSizesOpen =
      given.pipeline.widths.empty() && !options.grid && !needsEqualSizes;
  if (!givenSizes.empty()) {
    llvm::erase_if(allSizes, [&](ArrayRef<int64_t> sizes) {
      return !areSizesOpen || sizes.size() != givenSizes.size() ||
             sizes == givenSizes;
    });
    allSizes.insert(allSizes.begin(), givenSizes);
  }
  for (const std::vector<int64_t> &sizes : allSizes) {
    Division division = divide(machine, costs, devices, sizes);
    if (given.devices.empty() && (areSizesOpen || llvm::all_equal(sizes)))
      llvm::append_range(divisions, ordersOf(division));
    else
      divisions.push_back(std::move(division));
  }

  if (options.recompute) {
    replays.push_back(chain.replaysOf(options.recompute->patterns));
  } else if (savings.blocks && options.knowsMemory) {
    replays.push_back(chain.replaysOf(savings.blocks->patterns));
    replays.back().isOptional = true;
  } else {
    replays.push_back(chain.replaysOf({}));
  }
  listShapes(replays.back());
}

void PipelinePlanner::listShapes(const Replays &recomputed) {
  for (const Division &division : divisions)
    if (!placementsOn(int64_t(division.size())).empty())
      for (ChainCost *chainCost : splitsOf(division, recomputed))
        addShapes(division, *chainCost);
}

std::vector<ChainCost *> PipelinePlanner::splitsOf(const Division &division,
                                                   const Replays &recomputed) {
  const Constraints &given = options.constraints;
  int64_t widest = widestOf(division), common = 0, perNode = widest;
  for (const PipeRank &rank : division) {
    common = std::gcd(common, rank.size());
    perNode = std::min(perNode, rank.perNode);
  }
  // The ranks that shard the model together lie in one node, unless the batch
  // is too small for that.
  std::vector<int64_t> counts;
  for (int64_t count = 1; count <= common; ++count)
    if (common % count == 0 &&
        widest / count <= std::max<int64_t>(graph.batch, 1) &&
        (count <= perNode || counts.empty()))
      counts.push_back(count);
  if (options.grid)
    counts = {1, options.grid->sizes.back()};
  // Replicas and ZeRO groups are made of ranks that share the batch.
  if (given.changesAlgorithm() || given.placesShards() ||
      !given.pipeline.widths.empty() || graph.microBatch.size() > 1 ||
      (counts.empty() && given.pipeline.hasStages()))
    counts = {1};
  if (given.zero > 0 && counts.size() > 1 && counts.back() == widest)
    counts.pop_back();

  std::vector<ChainCost *> list;
  for (int64_t count : counts) {
    ChainCost *&known = splits[{&recomputed, widest, count}];
    if (!known) {
      // The grid is priced on equal devices. Each pipeline rank has its own
      // device priced later.
      cost::Machine inner = machine;
      inner.groups = {division.front().slowest->group};
      inner.groups.front().devices = std::max(perNode, int64_t(1));
      inner.groups.front().nodes = llvm::divideCeilSigned(widest, perNode);
      Constraints constraints = given;
      constraints.isTensorParallel = count > 1;
      auto grid = std::make_shared<GridProblem>(
          graph, inner, gridOfPipeRank(options, widest, count), constraints);
      std::vector<std::string> roles(grid->shape().sizes.size(), "batch");
      known = &chainCosts.emplace_back(chain, recomputed, grid,
                                       count > 1 ? searchFastestSplits(*grid)
                                                 : grid->uniform(roles));
    }
    if (!llvm::is_contained(list, known))
      list.push_back(known);
  }
  return list;
}

std::vector<const std::vector<int64_t> *>
PipelinePlanner::placementsOn(int64_t pipeRanks) {
  const dist::PipelineChoice &given = options.constraints.pipeline;
  std::vector<const std::vector<int64_t> *> list;
  auto add = [&](const std::vector<int64_t> &placement) {
    if (int(placement.size()) > chain.size())
      return;
    const std::vector<int64_t> *known = &*placements.insert(placement).first;
    if (!llvm::is_contained(list, known))
      list.push_back(known);
  };
  if (!given.placement.empty()) {
    add(given.placement);
    return list;
  }
  for (auto [style, stages] :
       {std::pair(PlacementStyle::linear, pipeRanks),
        std::pair(PlacementStyle::ends, pipeRanks + 1),
        std::pair(PlacementStyle::v, 2 * pipeRanks),
        std::pair(PlacementStyle::interleaved, 2 * pipeRanks)}) {
    if (given.hasStages())
      stages = given.numStages();
    bool isLinear = style == PlacementStyle::linear;
    if (given.style ? style == *given.style
                    : isLinear == (stages == pipeRanks) &&
                          (isLinear || given.hasStages() ||
                           pipeRanks <= kMostRanksWithChunks))
      add(dist::placeStages(style, stages, pipeRanks));
  }
  return list;
}

std::vector<int64_t> PipelinePlanner::microBatchSizes(int64_t share) const {
  if (!graph.microBatch.empty())
    return {std::min(*llvm::max_element(graph.microBatch), share)};
  std::vector<int64_t> sizes = {share};
  if (!savings.canAccumulate || !savings.isExact)
    return sizes;
  // Sizes about halve. One that divides the share wastes no last micro-batch.
  for (int64_t most = share / 2; most >= 1; most = sizes.back() / 2) {
    int64_t size = most;
    while (share % size != 0)
      --size;
    sizes.push_back(2 * size > most ? size : most);
  }
  return sizes;
}

void PipelinePlanner::addShapes(const Division &division,
                                ChainCost &chainCost) {
  const Constraints &given = options.constraints;
  int64_t share = llvm::divideCeilSigned(std::max<int64_t>(graph.batch, 1),
                                         chainCost.batchShards());
  bool hasReplicas =
      chainCost.footprint.grid->costs().partsOf(chainCost.syncAxes) > 1;
  int lastZero = given.zero.value_or(
      hasReplicas && options.knowsMemory && !given.changesAlgorithm() ? 3 : 0);
  std::vector<std::pair<PipelineOrder, int64_t>> orders;
  for (PipelineOrder order :
       {PipelineOrder::one_f_one_b, PipelineOrder::zero_bubble})
    for (int64_t warmup : {1, 2, 3}) {
      std::pair wanted(given.pipeline.order.value_or(order), warmup);
      if (given.pipeline.warmup > 0 || wanted.first == PipelineOrder::gpipe)
        wanted.second = std::max<int64_t>(given.pipeline.warmup, 1);
      if (!llvm::is_contained(orders, wanted))
        orders.push_back(wanted);
    }
  for (const std::vector<int64_t> *placement :
       placementsOn(int64_t(division.size())))
    for (int64_t samples : microBatchSizes(share)) {
      int64_t count = llvm::divideCeilSigned(share, samples);
      if (count > dist::PipelineAttr::kMostMicroBatches)
        continue;
      for (int zero = given.zeroStage(); zero <= lastZero; ++zero)
        for (auto [order, warmup] : orders)
          // A warm-up that already covers all micro-batches gains nothing.
          if (warmup == orders.front().second || warmup <= count)
            shapes.push_back({&division, &chainCost, placement, order, warmup,
                              samples, count, zero,
                              savings.defersDivisor && count > 1});
    }
}

RankLoads PipelinePlanner::loadsOf(const PipelineShape &shape) const {
  auto own = ofFamilies.find({shape.division, shape.placement});
  return {shape, machine, own == ofFamilies.end() ? corrections : own->second};
}

/// Returns the factor by which a shape must be faster than a plain one. Each
/// feature makes the program longer, and its estimate less certain.
static double surchargeOf(const PipelineShape &shape) {
  constexpr double kEach = 0.004;
  int64_t features = shape.zero + shape.warmup - 1 +
                     (shape.order == PipelineOrder::zero_bubble) +
                     (shape.placement->size() > shape.division->size()) +
                     shape.costs->reshards() + !hasEqualSizes(*shape.division);
  return 1 + kEach * double(features);
}

/// Returns the share of kMostCutStages that cutting a shape takes.
static int64_t cuttingWorkOf(const PipelineShape &shape) {
  int64_t work = std::max<int64_t>(int64_t(shape.placement->size()), 8);
  // Stages that share pipeline ranks take much longer to cut.
  return shape.placement->size() == shape.division->size() ? work
                                                           : work * work / 2;
}

PipelinePlanner::Proposal PipelinePlanner::propose(const PipelineShape &shape,
                                                   const PipelineGuess &guess) {
  RankLoads loads = loadsOf(shape);
  Boundaries cuts = givenCuts ? *givenCuts : balanceStages(loads, guess);
  std::vector<int64_t> guessed = loads.inFlight;
  PipelineEstimate estimate = estimatePipeline(loads, cuts);
  if (!givenCuts && loads.inFlight != guessed) {
    improveCuts(loads, cuts);
    estimate = estimatePipeline(loads, cuts);
  }
  if (!options.knowsMemory)
    estimate.fullness = 0;
  double score = estimate.seconds * surchargeOf(shape);
  return {shape, std::move(estimate), loads.inFlight, score};
}

bool PipelinePlanner::isKnown(const Proposal &proposal) const {
  auto keyOf = [](const Proposal &each) {
    const PipelineShape &shape = each.shape;
    return std::tie(shape.division, shape.costs, shape.placement, shape.order,
                    shape.warmup, shape.samples, shape.zero, each.estimate.cuts,
                    each.estimate.stages.recomputedEnds);
  };
  return llvm::any_of(proposed, [&](const Proposal &other) {
    return keyOf(other) == keyOf(proposal);
  });
}

std::optional<PipelinePlanner::Proposal>
PipelinePlanner::bestOf(ArrayRef<PipelineShape> some, double limit) {
  struct Guessed {
    const PipelineShape *shape;
    PipelineGuess guess;
    /// What it is too full by, and its score.
    std::pair<double, double> rank;
    bool isDeferred = false;
  };
  std::vector<Guessed> list;
  for (const PipelineShape &shape : some) {
    PipelineGuess guess = guessPipeline(loadsOf(shape));
    if (guess.seconds < limit)
      list.push_back({&shape,
                      guess,
                      {options.knowsMemory ? std::max(guess.fullness, 1.0) : 1,
                       guess.seconds * surchargeOf(shape)}});
  }
  llvm::stable_sort(
      list, [](const Guessed &a, const Guessed &b) { return a.rank < b.rank; });
  // Guesses err alike for all shapes with as many pipeline ranks. These get a
  // third of the budget before other depths have had their turn.
  std::map<size_t, int64_t> workOfDepth;
  for (Guessed &each : list) {
    int64_t &work = workOfDepth[each.shape->division->size()];
    each.isDeferred = work > kMostCutStages / 3;
    work += cuttingWorkOf(*each.shape);
  }
  std::stable_partition(list.begin(), list.end(),
                        [](const Guessed &each) { return !each.isDeferred; });
  std::optional<Proposal> best;
  auto rankOf = [](const Proposal &each) {
    return std::pair(std::max(each.estimate.fullness, 1.0), each.score);
  };
  int64_t stages = 0, calls = 0;
  for (const Guessed &each : list) {
    if (best && (stages > kMostCutStages || calls > kMostCalls))
      break;
    if (best && each.rank >= rankOf(*best))
      continue;
    stages += cuttingWorkOf(*each.shape);
    calls += int64_t(each.shape->placement->size()) * each.shape->microBatches;
    Proposal made = propose(*each.shape, each.guess);
    if (!isKnown(made) && (!best || rankOf(made) < rankOf(*best)))
      best = std::move(made);
  }
  return best;
}

std::optional<Candidate> PipelinePlanner::next(double limit) {
  std::optional<Proposal> best = bestOf(shapes, limit);
  // Automatic checkpoints save more than those of blocks, and need no names.
  if ((!best || !best->estimate.fits()) && replays.size() == 1 &&
      !options.recompute && savings.everything && options.knowsMemory &&
      (best || std::isinf(limit))) {
    listShapes(
        replays.emplace_back(chain.replaysOf(savings.everything->patterns)));
    best = bestOf(shapes, limit);
  }
  if (!best)
    return std::nullopt;
  return describe(proposed.emplace_back(std::move(*best)));
}

void PipelinePlanner::learn(const Candidate *scheduled) {
  const Proposal &last = proposed.back();
  const PipelineShape &shape = last.shape;
  if (!scheduled) {
    llvm::erase_if(shapes, [&](const PipelineShape &other) {
      return other.costs == shape.costs && other.placement == shape.placement &&
             other.order == shape.order;
    });
    return;
  }
  Family family(shape.division, shape.placement);
  bool isFirst = ofFamilies.empty();
  PipelineCorrections &own =
      ofFamilies.try_emplace(family, corrections).first->second;
  own.bytes.resize(shape.division->size(), 0);
  own.paces.resize(shape.division->size(), 1);
  // What is off on all pipeline ranks will be off in other pipelines too.
  std::vector<double> sizes, paces;
  for (auto [i, before, after] :
       llvm::enumerate(last.estimate.ranks, scheduled->pipeRanks)) {
    sizes.push_back((after.memory - before.persistent) /
                    std::max(before.memory - before.persistent, 1.0));
    double busy = double(shape.microBatches) * before.compute + before.update;
    // The estimate counts the collectives inside a call as its computation.
    bool isComparable = scheduled->scheduledSeconds && busy > 0 &&
                        !loadsOf(shape).hasCollectives(int64_t(i));
    paces.push_back(
        isComparable ? (1 - after.idle) * scheduled->seconds() / busy : 1);
  }
  auto medianOf = [](std::vector<double> values) {
    llvm::sort(values);
    return std::clamp(values[(values.size() - 1) / 2], 0.85, 2.0);
  };
  double size = isFirst ? medianOf(sizes) : 1,
         pace = isFirst ? medianOf(paces) : 1;
  own.transient = corrections.transient *= size;
  own.pace = corrections.pace *= pace;
  for (auto [i, before, after] :
       llvm::enumerate(last.estimate.ranks, scheduled->pipeRanks)) {
    own.bytes[i] += after.memory - before.persistent -
                    size * (before.memory - before.persistent);
    own.paces[i] *= paces[i] / pace;
  }
  // Each miss keeps the next try further from the limit.
  constexpr double kMeasuredUsable = 0.99, kRetreat = 0.015;
  own.usable = scheduled->fits ? kMeasuredUsable
                               : std::min(own.usable + 2 * kRetreat, 1.0) -
                                     kRetreat * double(proposed.size());
}

} // namespace partita::planner
