//===- Allocator.cpp - Stage, shares and micro-batches for given splits ---===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Allocator.h"

#include <cmath>
#include <numeric>

using llvm::ArrayRef;
using llvm::divideCeilSigned;

namespace partita::planner {

namespace {

/// Small whole numbers in nearly the proportion of `values`; none if they are
/// all equal.
std::vector<int64_t> weightsLike(ArrayRef<double> values) {
  constexpr double kFinest = 256;
  double most = *llvm::max_element(values), top = 1;
  auto weightOf = [&](double value) {
    return std::max(std::round(value / most * top), 1.0);
  };
  auto isClose = [&](double value) {
    return std::abs(weightOf(value) / top - value / most) <= 1 / kFinest;
  };
  while (top < kFinest && !llvm::all_of(values, isClose))
    ++top;
  std::vector<int64_t> weights;
  for (double value : values)
    weights.push_back(int64_t(weightOf(value)));
  return llvm::all_equal(weights) ? std::vector<int64_t>() : weights;
}

class Allocator {
public:
  Allocator(const Footprint &footprint, const PlannerOptions &options,
            const Corrections &corrections, ShareRule rule)
      : footprint(footprint), options(options), given(options.constraints),
        corrections(corrections), graph(footprint.grid->step()),
        shards(int64_t(footprint.kindOfShard.size())),
        batch(std::max(graph.batch, shards)),
        balanced(allocation::apportion(
            batch, std::vector<double>(size_t(shards), 1))) {
    if (const auto &table = footprint.grid->givenShares()) {
      fixedShares = int64_t(table->size()) == shards ? *table : balanced;
    } else if (rule == ShareRule::equal || options.keepsBatchShards) {
      fixedShares = balanced;
    } else if (rule == ShareRule::dataSheet) {
      std::vector<double> flops(size_t(shards), 0);
      for (auto [kind, shard] :
           llvm::zip(footprint.kindOfRank, footprint.shardOfRank))
        flops[shard] += footprint.kinds[kind].device->group.kind.flops;
      fixedShares = allocation::apportion(batch, flops);
    }
  }

  Allocated asGiven() const {
    Setup setup = baseSetup(given.zeroStage());
    return finish(costOf(setup, options.recompute.value_or(Recomputing()),
                         !graph.microBatch.empty()),
                  fixedShares.empty() ? balanced : fixedShares,
                  graph.microBatch);
  }

  Allocations run() {
    std::optional<int> only = given.zero ? given.zero : options.zeroStage;
    int first = only.value_or(0);
    int last = only.value_or(footprint.hasReplicatedState(0) ? 3 : 0);
    for (int stage = first; stage <= last && (stage == first || isShort);
         ++stage) {
      tryStage(stage, options.recompute.value_or(Recomputing()));
      if (isShort && !options.recompute && savings().everything)
        tryStage(stage, *savings().everything);
    }
    return {std::move(best ? *best : *closest), isShort};
  }

private:
  Savings savings() const {
    return options.findSavings ? options.findSavings() : Savings();
  }

  bool mayAccumulate() const {
    return options.choosesMicroBatch && savings().canAccumulate &&
           (savings().isExact || options.acceptsBatchStatistics) &&
           llvm::all_of(footprint.sets, [](const Footprint::WeightSet &set) {
             return !set.isGiven ||
                    dist::definitionOf(set.method).reducesGradient();
           });
  }

  Setup baseSetup(int stage) const {
    Setup setup;
    setup.overrideWith(given);
    setup.zero = stage;
    if (const auto &layout = footprint.grid->shape().layout;
        layout && stage > 0 && given.zeroGroup == 0)
      setup.zeroGroup = layout->zeroGroup();
    setup.batchAxes = footprint.batchAxes;
    setup.fractions = footprint.fractions;
    return setup;
  }

  SetupCost costOf(const Setup &setup, const Recomputing &recompute,
                   bool accumulates) const {
    // Under ZeRO 2 and 3 the labels are counted ahead; see plan::countsAhead.
    Accumulation how = !accumulates ? Accumulation::none
                       : graph.microBatch.empty() && setup.zeroStage() < 2 &&
                               savings().defersDivisor
                           ? Accumulation::apart
                           : Accumulation::inBuckets;
    return {footprint, setup, recompute, corrections, how};
  }

  /// The ranks of a node, if there are several nodes with as many each, and
  /// the grid can shard inside them; else 0.
  int64_t ranksOfNode() const {
    const GridCost &cost = footprint.grid->costs();
    int64_t ranks = cost.machine().devicesOfNode();
    Axes inside = cost.shape().lastAxesOf(ranks);
    bool isRegular =
        llvm::all_of(cost.machine().groups, [&](const auto &group) {
          return cost.machine().devicesOfNode(group) == ranks;
        });
    bool hasBoth = llvm::any_of(footprint.sets, [&](const auto &set) {
      return (set.owners & inside) && (set.owners & ~inside);
    });
    return isRegular && hasBoth ? ranks : 0;
  }

  void tryStage(int stage, const Recomputing &recompute) {
    Setup setup = baseSetup(stage);
    if (stage == 0 || setup.placesShards() || options.keepsToLayouts)
      return trySetup(setup, recompute);
    std::vector<double> memory;
    for (size_t kind : footprint.kindOfRank)
      memory.push_back(footprint.kinds[kind].device->group.kind.memory);
    std::vector<std::vector<int64_t>> ways = {weightsLike(memory)};
    for (size_t i = 0; i < ways.size(); ++i) {
      setup.stateShares = ways[i];
      trySetup(setup, recompute);
      if (i > 0 || !isShort || footprint.kinds.size() == 1)
        continue;
      for (const auto &way : {sharesOfFreeMemory(stage, recompute), {}})
        if (!llvm::is_contained(ways, way))
          ways.push_back(way);
    }
    // Who names a stage expects its memory.
    setup.stateShares.clear();
    if (!given.zero && (setup.zeroGroup = ranksOfNode()))
      trySetup(setup, recompute);
  }

  /// State shares by the memory that the largest balanced micro-step leaves.
  std::vector<int64_t> sharesOfFreeMemory(int stage,
                                          const Recomputing &recompute) const {
    SetupCost cost = costOf(baseSetup(stage), recompute, /*accumulates=*/true);
    std::vector<allocation::Devices> devices = cost.devices(
        cost.largestMicroBatches(batch, /*withShards=*/false), {batch});
    std::vector<int64_t> weights;
    for (int64_t least = shards, most = batch; least <= most;) {
      int64_t samples = (least + most) / 2;
      std::vector<double> free(footprint.kinds.size(), HUGE_VAL), ofRanks;
      double spare = -1;
      if (auto step = allocation::withOwnTrips(devices, samples, 0)) {
        for (auto [rank, kind] : llvm::enumerate(footprint.kindOfRank))
          free[kind] = std::min(
              free[kind],
              cost.freeBytes(
                  rank, step->shares[footprint.shardOfRank[rank]].samples));
        spare = 0;
        for (auto [rank, kind] : llvm::enumerate(footprint.kindOfRank))
          spare += ofRanks.emplace_back(free[kind]) - cost.shardBytes(rank);
      }
      if (spare <= 0) {
        most = samples - 1;
        continue;
      }
      weights = weightsLike(ofRanks);
      least = samples + 1;
    }
    return weights;
  }

  void trySetup(const Setup &setup, const Recomputing &recompute) {
    if (!graph.microBatch.empty())
      return trySizes(costOf(setup, recompute, /*accumulates=*/true),
                      graph.microBatch);
    trySizes(costOf(setup, recompute, /*accumulates=*/false), {});
    // Measured throughput may peak at a smaller size.
    bool isProfiled = llvm::any_of(footprint.kinds, [](const auto &kind) {
      return kind.device->group.profile.points.size() > 1;
    });
    if ((isShort || isProfiled) && mayAccumulate())
      tryAccumulation(costOf(setup, recompute, /*accumulates=*/true));
  }

  /// With the user's micro-batches, or none.
  void trySizes(const SetupCost &cost, ArrayRef<int64_t> sizes) {
    std::vector<int64_t> most = cost.largestMicroBatches(batch);
    std::vector<int64_t> shares = fixedShares;
    if (shares.empty())
      if (auto made = allocation::withOwnTrips(
              cost.devices(most, sizes.empty() ? ArrayRef(batch) : sizes),
              batch, 0))
        for (const allocation::Share &share : made->shares)
          shares.push_back(share.samples);
    Allocated made = finish(cost, shares.empty() ? balanced : shares, sizes);
    for (auto [rank, shard] : llvm::zip(made.ranks, footprint.shardOfRank))
      isShort |= !made.fits ||
                 (cost.offloadsAsNeeded() && rank.offloaded.total() > 0) ||
                 (rank.microBatch >= most[shard] && most[shard] < batch &&
                  sizes.empty());
    consider(std::move(made));
  }

  void tryAccumulation(const SetupCost &cost) {
    std::vector<int64_t> most = cost.largestMicroBatches(batch);
    // A larger micro-batch hides more copies, but pushes more off the device.
    for (int64_t size = 1;
         cost.offloadsAsNeeded() && size < *llvm::max_element(most); size *= 2)
      tryMicroBatches(cost, cost.largestMicroBatches(size));
    tryMicroBatches(cost, most);
  }

  void tryFewestTrips(const SetupCost &cost, ArrayRef<int64_t> shares,
                      ArrayRef<int64_t> most) {
    std::vector<int64_t> trips, sizes;
    for (auto [share, limit] : llvm::zip(shares, most))
      trips.push_back(divideCeilSigned(share, limit));
    if (cost.isLockstep())
      trips.assign(trips.size(), int64_t(*llvm::max_element(trips)));
    for (auto [share, count] : llvm::zip(shares, trips))
      sizes.push_back(divideCeilSigned(share, count));
    if (!fixedShares.empty() || shares != ArrayRef(sizes))
      consider(finish(cost, shares, sizes));
  }

  /// `most` has the largest micro-batch of each batch shard.
  void tryMicroBatches(const SetupCost &cost, ArrayRef<int64_t> most) {
    std::vector<int64_t> shares = fixedShares, sizes;
    if (*llvm::min_element(most) < 1)
      return consider(finish(cost, shares.empty() ? balanced : shares, {1}));
    // The allocation below takes the last micro-batch for a full one, so on
    // equal devices it can miss that equal shares need fewer trips.
    if (!shares.empty() || footprint.kinds.size() == 1)
      tryFewestTrips(cost, shares.empty() ? balanced : shares, most);
    if (!shares.empty())
      return;
    std::vector<allocation::Devices> devices = cost.devices(most, {0});
    std::optional<allocation::Allocation> made =
        cost.isLockstep()
            ? allocation::withCommonTrips(devices, batch, cost.perMicroStep())
            : allocation::withOwnTrips(devices, batch, 0);
    if (!made)
      return;
    for (const allocation::Share &share : made->shares) {
      shares.push_back(share.samples);
      sizes.push_back(share.microBatch);
    }
    if (shares != sizes)
      consider(finish(cost, shares, sizes));
  }

  /// `sizes`: as in dist::kMicroBatchAttr.
  Allocated finish(const SetupCost &cost, ArrayRef<int64_t> shares,
                   ArrayRef<int64_t> sizes) const {
    Allocated made = cost.estimate(shares, sizes);
    Setup &setup = made.setup;
    if (!footprint.grid->givenShares() && shares != ArrayRef(balanced))
      setup.batchShares = shares;
    setup.microBatch = sizes;
    if (graph.microBatch.empty() && setup.batchShares.empty() &&
        !sizes.empty() && llvm::all_equal(sizes))
      setup.microBatch.resize(1);
    return made;
  }

  void consider(Allocated made) {
    if (!made.fits || llvm::is_contained(options.triedMicroBatches,
                                         made.ranks[made.fullest].microBatch)) {
      if (!closest || made.fullness < closest->fullness)
        closest = std::move(made);
    } else if (!best || (1 + Tuning::kFeature) * made.seconds < best->seconds) {
      best = std::move(made);
    }
  }

  const Footprint &footprint;
  const PlannerOptions &options;
  const Constraints &given;
  const Corrections &corrections;
  const StepGraph &graph;
  int64_t shards, batch;
  /// By batch shard; the second is empty if shares are to be chosen.
  std::vector<int64_t> balanced, fixedShares;
  /// These are the best setup that fits, and the leanest that does not.
  std::optional<Allocated> best, closest;
  bool isShort = false;
};

} // namespace

Allocated allocateAsGiven(const Footprint &footprint,
                          const PlannerOptions &options,
                          const Corrections &corrections) {
  return Allocator(footprint, options, corrections, ShareRule::equal).asGiven();
}

Allocations allocate(const Footprint &footprint, const PlannerOptions &options,
                     const Corrections &corrections, ShareRule rule) {
  return Allocator(footprint, options, corrections, rule).run();
}

} // namespace partita::planner
