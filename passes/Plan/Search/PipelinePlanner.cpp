//===- PipelinePlanner.cpp - Ranks the pipelines of a step ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/PipelinePlanner.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Plan/Apply/Shorthand.h"
#include "passes/Plan/Search/CutSearch.h"
#include "passes/Plan/Search/LeastRecomputation.h"
#include "passes/Plan/Search/SplitSearch.h"
#include "passes/Plan/Search/UsualLayouts.h"
#include "llvm/Support/SaveAndRestore.h"
#include <numeric>

using llvm::ArrayRef;
using partita::dist::PipelineOrder;
using partita::dist::PlacementStyle;

namespace partita::planner {

static bool hasEqualSizes(const Division &division) {
  return llvm::all_equal(
      llvm::map_range(division, std::mem_fn(&PipeRank::size)));
}

/// Returns the most samples that the user's splits give to one shard, or 0.
static int64_t largestGivenShare(const Constraints &given, int64_t batch) {
  int64_t largest = 0;
  for (const auto &layer : given.splits)
    for (const plan::SplitItem &item : layer.getValue())
      if (!item.sizes.empty() &&
          std::accumulate(item.sizes.begin(), item.sizes.end(), int64_t(0)) ==
              batch)
        largest = std::max(largest, *llvm::max_element(item.sizes));
  return largest;
}

static int leastLayersOf(const PlannerOptions &options) {
  const dist::PipelineChoice &given = options.constraints.pipeline;
  return given.hasStages() ? int(given.numStages()) : 2;
}

static GridShape dataParallelGrid(const Constraints &given, int64_t ranks) {
  // ZeRO groups are the last axes of a grid.
  if (int64_t group = given.zeroGroup;
      group > 0 && group < ranks && ranks % group == 0)
    return {{"node", "data"}, {ranks / group, group}};
  return {{"data"}, {ranks}};
}

PipelinePlanner::PipelinePlanner(mlir::func::FuncOp step,
                                 const StepGraph &graph,
                                 const cost::Machine &machine,
                                 PlannerOptions problem,
                                 ArrayRef<int64_t> givenSizes,
                                 ExtraSavings extra)
    : graph(graph), machine(machine), options(std::move(problem)),
      settings(options.constraints), extra(extra),
      savings(options.findSavings ? options.findSavings() : Savings()),
      chain(step, graph, leastLayersOf(options)),
      pool(graph, machine,
           cost::devicesOfRanks(options.ranks, options.constraints.devices)) {
  extra.addTo(settings);
  const Constraints &given = options.constraints;
  if (Boundaries cuts = chain.cutsOf(given.pipeline); !cuts.empty()) {
    cuts.push_back(chain.size());
    givenCuts = std::move(cuts);
  }

  bool isOrderOpen = !options.keepsToLayouts &&
                     (given.devices.empty() || !given.pipeline.hasStages());
  std::vector<int64_t> devices =
      isOrderOpen ? cost::inNetworkOrder(machine, pool.sorted)
                  : cost::devicesOfRanks(options.ranks, given.devices);
  std::vector<std::vector<int64_t>> allSizes =
      sizesOfPipeRanks(machine, devices);
  bool needsEqualSizes = given.placesShards() || given.changesAlgorithm() ||
                         graph.microBatch.size() > 1 ||
                         options.keepsBatchShards;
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
    if ((givenSizes.empty() && sizes.size() > Tuning::kMostWideRanks &&
         sizes.front() > machine.devicesOfNode()) ||
        (options.keepsToLayouts && !llvm::all_equal(sizes)))
      continue;
    Division division = pool.divide(devices, sizes);
    if (isOrderOpen && (areSizesOpen || llvm::all_equal(sizes)))
      llvm::append_range(divisions, ordersOf(division));
    else
      divisions.push_back(std::move(division));
    // Where replicas exchange less than stages do, they get the network.
    if (isOrderOpen && llvm::all_equal(sizes) && pool.costs.kinds.size() == 1)
      if (std::vector<int64_t> order =
              withPipelinesInNodes(machine, devices, int64_t(sizes.size()));
          !order.empty())
        divisions.push_back(pool.divide(order, sizes));
  }

  if (options.recompute) {
    replays.push_back(chain.replaysOf(options.recompute->patterns));
  } else if (savings.blocks && options.knowsMemory) {
    replays.push_back(chain.replaysOf(savings.blocks->patterns));
    replays.back().isOptional = true;
  } else {
    replays.push_back(chain.replaysOf({}));
  }
  shapes = shapesOf(replays.back());
}

std::vector<PipelineShape>
PipelinePlanner::shapesOf(const Division &division, const Replays &recomputed) {
  std::vector<PipelineShape> list;
  if (!placementsOn(int64_t(division.size())).empty())
    for (ChainCost *chainCost : splitsOf(division, recomputed))
      addShapes(division, *chainCost, list);
  return list;
}

std::vector<PipelineShape>
PipelinePlanner::shapesOf(const Replays &recomputed) {
  std::vector<PipelineShape> list;
  for (const Division &division : divisions)
    llvm::append_range(list, shapesOf(division, recomputed));
  return list;
}

std::vector<std::pair<GridShape, bool>>
PipelinePlanner::gridsOf(const Division &division) const {
  const Constraints &given = options.constraints;
  int64_t widest = widestOf(division), common = 0, perNode = widest;
  for (const PipeRank &rank : division) {
    common = std::gcd(common, rank.size());
    perNode = std::min(perNode, rank.perNode);
  }
  // Replicas, widths and lists count ranks that share the batch.
  bool needsBatch = given.changesAlgorithm() || !given.stateShares.empty() ||
                    !given.pipeline.widths.empty() ||
                    graph.microBatch.size() > 1;
  if (const std::optional<GridShape> &grid = options.grid) {
    // With the batch on all axes, a replica would have no ranks for ZeRO.
    if (given.changesAlgorithm() && given.zero > 0 && given.zeroGroup == 0 &&
        grid->sizes.size() > 1)
      return {{*grid, true}};
    if (needsBatch || options.keepsBatchShards || grid->sizes.back() == 1 ||
        (given.zero > 0 && grid->sizes.back() == widest))
      return {{*grid, false}};
    return {{*grid, false}, {*grid, true}};
  }
  if (needsBatch)
    return {{dataParallelGrid(given, widest), false}};

  // The ranks that shard the model together lie in one node, unless the batch
  // is too small for that.
  UsualLayouts usual(graph, pool.costs, given, perNode);
  std::vector<plan::Degrees> layouts = usual.splitsOf(widest, perNode);
  if (layouts.empty())
    layouts = usual.splitsOf(widest, widest);
  // A layout would ignore pins, and has no pairs of layers without attention.
  bool solves = !options.keepsToLayouts &&
                (!given.splits.empty() || graph.shorthand->modelLoops.empty());
  std::vector<std::pair<GridShape, bool>> list;
  for (const plan::Degrees &layout : layouts) {
    if (common % (layout.ep * layout.cp * layout.tp) != 0 ||
        (options.keepsBatchShards && layout.cp * layout.tp > 1) ||
        (given.zero > 0 && layout.tp == widest && !list.empty()))
      continue;
    if (layout.isDataParallel()) {
      list.emplace_back(dataParallelGrid(given, widest), false);
      continue;
    }
    // The solver's splits are the fastest, and may replicate what a layout
    // shards to make a stage fit.
    if (solves && layout.ep * layout.cp == 1 && given.zeroGroup == 0)
      list.emplace_back(tensorParallelGrid(widest, layout.tp), true);
    if (given.splits.empty())
      list.emplace_back(GridShape(layout), false);
  }
  if (list.empty() && given.pipeline.hasStages())
    list.emplace_back(dataParallelGrid(given, widest), false);
  return list;
}

std::vector<ChainCost *> PipelinePlanner::splitsOf(const Division &division,
                                                   const Replays &recomputed) {
  cost::Machine inner = machineOfPipeRank(machine, division);
  std::vector<ChainCost *> list;
  for (const auto &[shape, isSolved] : gridsOf(division)) {
    ChainCost *&known =
        splits[{&recomputed, inner.devicesOfNode(), shape.text(), isSolved}];
    if (!known) {
      Constraints constraints = options.constraints;
      constraints.isTensorParallel = isSolved;
      auto grid =
          std::make_shared<GridProblem>(graph, inner, shape, constraints);
      known = &chainCosts.emplace_back(chain, recomputed, grid,
                                       isSolved ? searchFastestSplits(*grid)
                                                : grid->dataParallel());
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
                           pipeRanks <= Tuning::kMostRanksWithChunks))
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

void PipelinePlanner::addShapes(const Division &division, ChainCost &chainCost,
                                std::vector<PipelineShape> &list) {
  const Constraints &given = options.constraints;
  int64_t share =
      std::max(llvm::divideCeilSigned(std::max<int64_t>(graph.batch, 1),
                                      chainCost.batchShards()),
               largestGivenShare(given, graph.batch));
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
            list.push_back({&division, &chainCost, placement, order, warmup,
                            samples, count, dist::methodOfZeroStage(zero),
                            savings.defersDivisor && count > 1 && zero < 2,
                            given.zeroGroup, settings.offload, extra.rowSlice});
    }
}

PipelinePlanner::ShapeKey PipelinePlanner::keyOf(const PipelineShape &shape) {
  return {shape.division, shape.costs,   shape.placement, shape.order,
          shape.warmup,   shape.samples, shape.method};
}

PipelineCorrections
PipelinePlanner::correctionsOf(const PipelineShape &shape) const {
  auto own = ofFamilies.find(familyOf(shape));
  PipelineCorrections learned =
      own == ofFamilies.end() ? corrections : own->second;
  // If nothing fits, all stages recompute, and are cut and ranked by memory.
  if (minimizesMemory)
    learned.usable = 1e-3;
  return learned;
}

PipelinePlanner::Worked &PipelinePlanner::workedOf(const PipelineShape &shape) {
  auto fieldsOf = [](const PipelineCorrections &each) {
    // A new field stops this from compiling, so none is forgotten.
    const auto &[transient, bytes, paces, usable, link] = each;
    return std::tie(transient, bytes, paces, usable, link);
  };
  PipelineCorrections present = correctionsOf(shape);
  Worked &known = worked[keyOf(shape)];
  if (fieldsOf(known.corrections) != fieldsOf(present))
    known = {std::move(present)};
  return known;
}

PipelineGuess PipelinePlanner::guessOf(const PipelineShape &shape) {
  std::optional<PipelineGuess> &known = workedOf(shape).guess;
  if (!known)
    known = guessPipeline(loadsOf(shape));
  return *known;
}

RankLoads PipelinePlanner::loadsOf(const PipelineShape &shape) const {
  return {shape, machine, correctionsOf(shape)};
}

/// Returns the factor by which a shape must be faster than a plain one. Each
/// feature makes the program longer, and its estimate less certain.
static double surchargeOf(const PipelineShape &shape) {
  int64_t features = dist::zeroStageOf(shape.method) + shape.warmup - 1 +
                     (shape.order == PipelineOrder::zero_bubble) +
                     (shape.placement->size() > shape.division->size()) +
                     shape.costs->reshards() + !hasEqualSizes(*shape.division);
  return 1 + Tuning::kSmallFeature * double(features);
}

static double priceOfCutting(const PipelineShape &shape) {
  auto stages = double(shape.placement->size());
  // Stages that share pipeline ranks take much longer to cut.
  bool sharesRanks = shape.placement->size() > shape.division->size();
  return Tuning::kStagePrice * stages * (sharesRanks ? stages / 2 : 1);
}

static double priceOfScheduling(const PipelineShape &shape) {
  return Tuning::kCallPrice * double(shape.placement->size()) *
         double(shape.microBatches);
}

/// True if `shape` needs at least the memory of `other` under any cuts.
static bool needsMoreMemory(const PipelineShape &shape,
                            const PipelineShape &other) {
  auto keyOf = [](const PipelineShape &each) {
    return std::tie(each.division, each.costs, each.placement, each.order,
                    each.method, each.sumsApart);
  };
  return keyOf(shape) == keyOf(other) && shape.warmup >= other.warmup &&
         shape.samples >= other.samples;
}

std::optional<PipelinePlanner::Proposal>
PipelinePlanner::propose(const PipelineShape &shape, double mostFullness) {
  RankLoads loads = loadsOf(shape);
  Worked &known = workedOf(shape);
  auto cut = [&] {
    spent += priceOfCutting(shape);
    return findCuts(loads);
  };
  auto schedule = [&](const Boundaries &cuts) {
    spent += priceOfScheduling(shape);
    return estimatePipeline(loads, cuts);
  };
  if (!known.cuts)
    known.cuts = givenCuts ? *givenCuts : cut();
  const Boundaries &cuts = *known.cuts;
  // The schedule can only lower the memory of ranks that have several stages.
  double hope =
      loads.numStages() == loads.numRanks() ? 1 : Tuning::kHopeForMemory;
  if (options.knowsMemory &&
      hope * scoreOf(loads, cuts).fullness > mostFullness)
    return std::nullopt;
  PipelineEstimate estimate = known.estimate ? *known.estimate : schedule(cuts);
  if (!known.estimate && !givenCuts && estimate.inFlight != loads.inFlight) {
    loads.inFlight = estimate.inFlight;
    if (Boundaries again = cut(); again != cuts)
      if (PipelineEstimate other = schedule(again);
          CutScore{other.fullness, other.seconds}.isBetterThan(
              {estimate.fullness, estimate.seconds}))
        estimate = std::move(other);
  }
  if (!options.knowsMemory)
    estimate.fullness = 0;
  known.estimate = estimate;
  double score = estimate.seconds * surchargeOf(shape);
  return Proposal{shape, std::move(estimate), score};
}

PipelinePlanner::Proposal
PipelinePlanner::refineBest(std::vector<Proposal> proposals) {
  auto isBetter = [](const Proposal &a, const Proposal &b) {
    return a.rank() < b.rank();
  };
  llvm::stable_sort(proposals, isBetter);
  for (Proposal &each :
       llvm::MutableArrayRef(proposals).take_front(Tuning::kMostRefined)) {
    if (givenCuts || !each.estimate.fits())
      break;
    std::optional<PipelineEstimate> &known = workedOf(each.shape).refined;
    if (!known)
      known = refineBySchedule(loadsOf(each.shape), each.estimate);
    Proposal refined{each.shape, *known};
    refined.score = refined.estimate.seconds * surchargeOf(each.shape);
    if (!isKnown(refined))
      each = std::move(refined);
  }
  return std::move(*llvm::min_element(proposals, isBetter));
}

bool PipelinePlanner::isKnown(const Proposal &proposal) const {
  return llvm::any_of(tried, [&](const auto &trial) {
    const auto &[other, hasFitted] = trial;
    const PipelineEstimate &a = other.estimate, &b = proposal.estimate;
    // The fractions of a pipeline that fits are left to its neighbour.
    return keyOf(other.shape) == keyOf(proposal.shape) && a.cuts == b.cuts &&
           (hasFitted || a.stages.fractions == b.stages.fractions);
  });
}

PipelinePlanner::Sweep PipelinePlanner::sweep(ArrayRef<PipelineShape> some,
                                              double limit) {
  struct Guessed {
    const PipelineShape *shape;
    PipelineGuess guess;
    /// What it is too full by, and its score.
    std::pair<double, double> rank;
  };
  std::vector<Guessed> list;
  for (const PipelineShape &shape : some) {
    PipelineGuess guess = guessOf(shape);
    list.push_back({&shape,
                    guess,
                    {options.knowsMemory ? std::max(guess.fullness, 1.0) : 1,
                     guess.seconds * surchargeOf(shape)}});
  }
  llvm::stable_sort(
      list, [](const Guessed &a, const Guessed &b) { return a.rank < b.rank; });
  std::map<Family, const Guessed *> leanest;
  for (const Guessed &each : list)
    if (const Guessed *&known = leanest[familyOf(*each.shape)];
        !known || each.guess.fullness < known->guess.fullness)
      known = &each;

  Sweep result;
  std::vector<Proposal> proposals;
  std::vector<const PipelineShape *> tooLarge;
  std::pair<double, double> best(HUGE_VAL, HUGE_VAL);
  // A guess is no lower bound, so each is discounted by the most that any has
  // been too long so far.
  double discount = 1 - 2 * Tuning::kFeature;
  auto proposeAndFits = [&](const Guessed &each) {
    std::optional<Proposal> made = propose(*each.shape, best.first);
    bool fits = made && made->estimate.fits();
    if (fits)
      discount =
          std::min(discount, made->estimate.seconds / each.guess.seconds);
    else
      tooLarge.push_back(each.shape);
    if (made && !isKnown(*made) &&
        std::min(each.guess.seconds, made->estimate.seconds) < limit) {
      best = std::min(best, made->rank());
      proposals.push_back(std::move(*made));
    }
    return fits;
  };
  // If a shape is too large, the leanest of its family tells whether any fits.
  std::map<Family, bool> mayFit;
  const double before = spent;
  for (const Guessed &each : list) {
    const PipelineShape &shape = *each.shape;
    if (!proposals.empty() &&
        spent - before > Tuning::kOfferBudget * Tuning::kBudget)
      break;
    auto known = mayFit.find(familyOf(shape));
    if ((known != mayFit.end() && !known->second) ||
        (&each != &list.front() && discount * each.guess.seconds >= limit) ||
        std::pair(each.rank.first, discount * each.rank.second) >= best ||
        llvm::any_of(tooLarge, [&](const PipelineShape *other) {
          return needsMoreMemory(shape, *other);
        }))
      continue;
    if (!proposeAndFits(each) && known == mayFit.end())
      mayFit[familyOf(shape)] = proposeAndFits(*leanest[familyOf(shape)]);
  }
  if (!proposals.empty())
    result.best = refineBest(std::move(proposals));
  result.isShortOfMemory = llvm::any_of(list, [&](const Guessed &each) {
    return each.guess.seconds < limit &&
           (best.first > 1 || each.rank.second < best.second) &&
           (each.rank.first > 1 || llvm::is_contained(tooLarge, each.shape));
  });
  return result;
}

static PipelinePlanner::Sort sortOf(const PipelineShape &shape) {
  return {shape.division->size(), shape.costs->footprint.grid->shape().text()};
}

std::map<PipelinePlanner::Sort, PipelineGuess> PipelinePlanner::guessSorts() {
  std::map<Sort, PipelineGuess> guesses;
  for (const PipelineShape &shape : shapes) {
    PipelineGuess guess = guessOf(shape);
    guess.fullness = options.knowsMemory ? std::max(guess.fullness, 1.0) : 1;
    PipelineGuess &best =
        guesses.try_emplace(sortOf(shape), guess).first->second;
    if (std::tie(guess.fullness, guess.seconds) <
        std::tie(best.fullness, best.seconds))
      best = guess;
  }
  return guesses;
}

std::optional<PipelinePlanner::Proposal>
PipelinePlanner::fastest(const std::optional<Sort> &sort) {
  auto ofSort = [&](ArrayRef<PipelineShape> all) {
    std::vector<PipelineShape> some;
    llvm::copy_if(all, std::back_inserter(some),
                  [&](const PipelineShape &shape) {
                    return !sort || sortOf(shape) == *sort;
                  });
    return some;
  };
  auto [best, isShortOfMemory] = sweep(ofSort(shapes), HUGE_VAL);
  // Automatic checkpoints save more than those of blocks, and need no names.
  // They may also make room for a faster schedule than the best that fits.
  if ((isShortOfMemory || !best) && !options.recompute && savings.everything &&
      options.knowsMemory) {
    if (!leanShapes)
      leanShapes = shapesOf(
          replays.emplace_back(chain.replaysOf(savings.everything->patterns)));
    std::optional<Proposal> other =
        sweep(ofSort(*leanShapes),
              best && best->estimate.fits() ? best->estimate.seconds : HUGE_VAL)
            .best;
    if (other && (!best || other->rank() < best->rank()))
      best = std::move(other);
  }
  if (best)
    best->isShortOfMemory =
        isShortOfMemory || !best->estimate.fits() ||
        (!options.recompute &&
         !best->shape.costs->replays.fraction.patterns.empty() &&
         *llvm::max_element(best->estimate.stages.fractions) > 0);
  return std::move(best);
}

std::optional<PipelinePlanner::Proposal> PipelinePlanner::leanest() {
  llvm::SaveAndRestore mode(minimizesMemory, true);
  return fastest();
}

std::optional<PipelinePlanner::Proposal> PipelinePlanner::plain() {
  const Division *deepest = nullptr;
  for (const Division &division : divisions)
    if (int64_t depth = int64_t(division.size());
        depth <=
            std::min<int64_t>(Tuning::kMostRanksWithChunks, chain.size()) &&
        (!deepest || division.size() > deepest->size()))
      deepest = &division;
  if (!deepest)
    return std::nullopt;
  const Replays *full = &replays.front();
  if (const auto &preferred = preferredRecomputing(savings);
      preferred && !options.recompute)
    full = &replays.emplace_back(chain.replaysOf(preferred->patterns));

  std::vector<PipelineShape> list = shapesOf(*deepest, *full);
  std::map<const ChainCost *, int64_t> smallest;
  for (const PipelineShape &shape : list)
    smallest[shape.costs] = shape.samples;
  llvm::erase_if(list, [&](const PipelineShape &shape) {
    return shape.placement->size() > deepest->size() ||
           shape.samples > smallest[shape.costs];
  });
  return sweep(list, HUGE_VAL).best;
}

std::vector<PipelinePlanner::Proposal>
PipelinePlanner::withLessWaiting(const Proposal &proposal) const {
  const dist::PipelineChoice &given = options.constraints.pipeline;
  const PipelineShape &shape = proposal.shape;
  std::vector<Proposal> list;
  auto add = [&](PipelineOrder order, int64_t warmup) {
    Proposal other{shape, {}};
    other.shape.order = order;
    other.shape.warmup = warmup;
    other.estimate =
        estimatePipeline(loadsOf(other.shape), proposal.estimate.cuts);
    if (options.knowsMemory &&
        Tuning::kHopeForMemory * other.estimate.fullness > 1)
      return;
    // The estimate has then raised the fractions in vain.
    if (!other.estimate.fits())
      other.estimate.stages.fractions = proposal.estimate.stages.fractions;
    list.push_back(std::move(other));
  };
  if (!given.order && shape.order == PipelineOrder::one_f_one_b)
    add(PipelineOrder::zero_bubble, shape.warmup);
  if (given.warmup == 0 && shape.order != PipelineOrder::gpipe &&
      proposal.estimate.inFlight.front() < shape.microBatches)
    add(shape.order, shape.warmup + 1);
  return list;
}

void PipelinePlanner::learn(const Proposal &proposal, const Candidate &made) {
  tried.emplace_back(proposal, made.hasPassed());
  const PipelineShape &shape = proposal.shape;
  if (made.arenas.empty()) {
    llvm::erase_if(shapes, [&](const PipelineShape &other) {
      return other.costs == shape.costs && other.placement == shape.placement &&
             other.order == shape.order;
    });
    return;
  }
  Family family = familyOf(shape);
  bool isFirst = ofFamilies.empty();
  PipelineCorrections &own =
      ofFamilies.try_emplace(family, corrections).first->second;
  own.bytes.resize(shape.division->size(), 0);
  own.paces.resize(shape.division->size(), 1);

  // These are the temporary bytes in both memories.
  auto estimatedOf = [](const RankLoad &before) {
    return before.memory - before.persistent + before.offloaded.activations;
  };
  auto scheduledOf = [](const RankLoad &before, const PipeRankLoad &after) {
    return after.memory + after.host - before.persistent -
           before.offloaded.state.total();
  };
  std::vector<double> sizes, paces;
  for (const auto &[i, before, after] :
       llvm::enumerate(proposal.estimate.ranks, made.pipeRanks)) {
    sizes.push_back(scheduledOf(before, after) /
                    std::max(estimatedOf(before), 1.0));
    double busy =
        double(shape.microBatches) * (before.compute - before.passWait) +
        before.update - before.updateWait;
    // The estimate counts the collectives inside a call as its computation.
    bool isComparable = made.scheduledSeconds && busy > 0 &&
                        !loadsOf(shape).hasCollectives(int64_t(i));
    paces.push_back(isComparable ? (1 - after.idle) * made.seconds() / busy
                                 : 1);
  }
  auto medianOf = [](std::vector<double> values) {
    llvm::sort(values);
    return std::clamp(values[(values.size() - 1) / 2], 1 / Tuning::kMemoryDoubt,
                      Tuning::kMemoryDoubt);
  };
  // What is off on all pipeline ranks will be off in other pipelines too.
  double size = isFirst ? medianOf(sizes) : 1, pace = medianOf(paces);
  own.transient = corrections.transient *= size;
  for (const auto &[i, before, after] :
       llvm::enumerate(proposal.estimate.ranks, made.pipeRanks)) {
    // What its communicators take of the device counts as a part of the arena.
    const double excess = (*shape.division)[i].memory - after.capacity;
    own.bytes[i] += scheduledOf(before, after) + std::max(excess, 0.0) -
                    size * estimatedOf(before);
    own.paces[i] *= paces[i] / pace;
  }
  // Each miss keeps the next try further from the limit.
  auto misses = llvm::count_if(tried, [&](const auto &trial) {
    return !trial.second && familyOf(trial.first.shape) == family;
  });
  own.usable = made.fits ? 1 - Tuning::kFeature
                         : 1 - Tuning::kRetreat * double(misses * misses);
}

} // namespace partita::planner
