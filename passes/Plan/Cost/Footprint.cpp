//===- Footprint.cpp - What a choice of splits asks of ranks --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/Footprint.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include <cmath>
#include <numeric>
#include <set>

namespace partita::planner {

namespace {

/// By axis and coordinate, in proportion to the slowest device there.
std::vector<std::vector<double>> fractionsBySpeed(const GridCost &cost) {
  const GridShape &grid = cost.shape();
  std::vector<std::vector<double>> fractions;
  for (auto [axis, size] : llvm::enumerate(grid.sizes)) {
    std::vector<double> &speeds = fractions.emplace_back(size, HUGE_VAL);
    for (int64_t rank = 0; rank < grid.numRanks(); ++rank) {
      double &speed = speeds[size_t(grid.coordinate(rank, int(axis)))];
      speed = std::min(speed, cost.devices().of(rank).samplesPerSecond);
    }
    double sum = std::accumulate(speeds.begin(), speeds.end(), 0.0);
    for (double &speed : speeds)
      speed /= sum;
  }
  return fractions;
}

/// The shards of a kind of rank.
class Shards {
public:
  Shards(const Footprint &footprint, const Footprint::RankKind &kind)
      : footprint(footprint), kind(kind), graph(footprint.grid->step()),
        batch(double(std::max<int64_t>(graph.batch, 1))) {}

  /// The indices that it has of a dimension without samples.
  double of(int64_t size, Axes axes) const {
    return footprint.fractions.empty()
               ? double(llvm::divideCeilSigned(
                     size, footprint.grid->costs().partsOf(axes)))
               : double(size) * fractionOf(axes);
  }

  /// Those of the dimension with the samples, for each of its own. A layer that
  /// shards the batch less finely sees the samples of other ranks too.
  double perSample(int64_t size, Axes axes) const {
    return double(size) / batch * fractionOf(axes) /
           fractionOf(footprint.batchAxes);
  }

  /// For each sample, if the tensor has samples.
  double bytesOf(const Inventory::Stored &stored) const {
    const Tensor &tensor = *stored.tensor;
    double bytes = double(tensor.shape.elementBytes);
    for (auto [d, size, axes] :
         llvm::enumerate(tensor.shape.dims, stored.layout.dims))
      bytes *=
          int(d) == tensor.batchDim ? perSample(size, axes) : of(size, axes);
    return bytes;
  }

  /// By launch of the inventory.
  std::vector<double> secondsOf(const Inventory &inventory,
                                int64_t samples) const {
    std::vector<double> seconds;
    double sum = 0, flops = 0;
    for (const Inventory::Launch &launch : inventory.launches) {
      const Signature &signature = graph.signatures[launch.signature];
      auto indices = [&](int loop, int64_t size) {
        Axes axes = launch.split.dims[loop];
        double own = loop == signature.sampleLoop
                         ? double(samples) * perSample(size, axes)
                         : of(size, axes);
        return std::max<int64_t>(std::llround(own), 1);
      };
      auto shape = localLaunch(signature, launch.fused, indices);
      sum += seconds.emplace_back(
          shape ? launch.count * kind.device->seconds(*shape) : 0);
      if (shape && cost::isContraction(shape->kernel))
        flops += launch.count * shape->operations;
    }
    const cost::StepProfile &profile = kind.device->group.profile;
    if (profile.points.empty() || sum <= 0)
      return seconds;
    double measured = cost::measuredSeconds(
        profile, flops > 0 ? flops / graph.sampleFlops : double(samples));
    for (double &each : seconds)
      each *= measured / sum;
    return seconds;
  }

private:
  double fractionOf(Axes axes) const {
    double fraction = 1;
    for (auto [axis, own] : llvm::enumerate(kind.fractions))
      fraction *= axes >> axis & 1 ? own : 1;
    return fraction;
  }

  const Footprint &footprint;
  const Footprint::RankKind &kind;
  const StepGraph &graph;
  double batch;
};

/// The place in `list` of the element that `matches`; `make` adds it if there
/// is none.
template <typename T, typename Match, typename Make>
size_t findOrAdd(std::vector<T> &list, Match matches, Make make) {
  size_t index = llvm::find_if(list, matches) - list.begin();
  if (index == list.size())
    list.push_back(make());
  return index;
}

void sortRanks(Footprint &made, llvm::ArrayRef<std::vector<double>> bySpeed) {
  const GridCost &cost = made.grid->costs();
  const GridShape &grid = cost.shape();
  std::vector<std::set<size_t>> kindsOfShard(cost.partsOf(made.batchAxes));
  for (int64_t rank = 0; rank < grid.numRanks(); ++rank) {
    Footprint::RankKind kind{&cost.devices().of(rank), {}};
    for (auto [axis, fractions] : llvm::enumerate(bySpeed))
      kind.fractions.push_back(
          fractions[size_t(grid.coordinate(rank, int(axis)))]);
    made.kindOfRank.push_back(findOrAdd(
        made.kinds,
        [&](const Footprint::RankKind &known) {
          return known.device == kind.device &&
                 known.fractions == kind.fractions;
        },
        [&] { return kind; }));
    made.shardOfRank.push_back(size_t(grid.partOf(rank, made.batchAxes)));
    kindsOfShard[made.shardOfRank.back()].insert(made.kindOfRank.back());
  }
  for (const std::set<size_t> &set : kindsOfShard) {
    std::vector<size_t> kinds(set.begin(), set.end());
    made.kindOfShard.push_back(findOrAdd(
        made.shardKinds, [&](auto &known) { return known.kinds == kinds; },
        [&] { return Footprint::ShardKind{kinds}; }));
  }
}

void countBytes(Footprint &made, const Inventory &inventory) {
  for (const Inventory::Weight &weight : inventory.weights) {
    size_t index = findOrAdd(
        made.sets,
        [&](const Footprint::WeightSet &set) {
          return set.axes == weight.axes && set.owners == weight.owners &&
                 set.isTrained == weight.isTrained &&
                 set.isGiven == weight.isGiven && set.method == weight.method;
        },
        [&] {
          return Footprint::WeightSet{weight.axes, weight.owners,
                                      weight.isTrained, weight.isGiven,
                                      weight.method};
        });
    made.sets[index].serial += weight.serial;
    made.sets[index].overlapped += weight.overlapped;
    for (Footprint::RankKind &kind : made.kinds) {
      double bytes = Shards(made, kind).bytesOf(weight);
      kind.weights.resize(made.sets.size());
      Footprint::SetBytes &sum = kind.weights[index];
      sum += WeightBytes::of(bytes, weight.isTrained, weight.hasCopy,
                             weight.stateFactor);
      sum.filters += weight.tensor->shape.dims.size() > 2 ? bytes : 0;
      sum.buckets += std::min(bytes / kBucketBytes, 1.0);
      sum.largest = std::max(sum.largest, bytes);
    }
  }
  for (Footprint::RankKind &kind : made.kinds) {
    double trained = 0;
    for (auto [set, bytes] : llvm::zip(made.sets, kind.weights))
      trained += set.axes ? bytes.gradients : 0;
    made.trainedBytes = std::max(made.trainedBytes, trained);
    Shards shards(made, kind);
    for (const Inventory::Stored &saved : inventory.saved)
      (saved.tensor->batchDim < 0 ? kind.fixedBytes : kind.bytesPerSample) +=
          shards.bytesOf(saved);
    // The gradients that enter and leave a layer.
    if (inventory.largest.tensor)
      kind.bytesPerSample += 2 * shards.bytesOf(inventory.largest);
  }
}

void findCurves(Footprint &made, const Inventory &inventory) {
  int64_t batch = std::max<int64_t>(made.grid->step().batch, 1);
  std::set<int64_t> sizes = {batch};
  for (int64_t size = 1; size < batch; size *= 2)
    sizes.insert(size);
  for (const Footprint::RankKind &kind : made.kinds)
    for (const cost::StepProfile::Point &point :
         kind.device->group.profile.points)
      sizes.insert(std::min(point.samples, batch));
  made.microBatches.assign(sizes.begin(), sizes.end());
  for (int64_t samples : sizes) {
    std::vector<std::vector<double>> seconds;
    for (Footprint::RankKind &kind : made.kinds) {
      const std::vector<double> &own = seconds.emplace_back(
          Shards(made, kind).secondsOf(inventory, samples));
      kind.curve.add(samples, std::accumulate(own.begin(), own.end(), 0.0));
    }
    for (Footprint::ShardKind &shard : made.shardKinds) {
      double sum = 0;
      for (size_t i = 0; i < inventory.launches.size(); ++i) {
        double slowest = 0;
        for (size_t kind : shard.kinds)
          slowest = std::max(slowest, seconds[kind][i]);
        sum += slowest;
      }
      shard.curve.add(samples, sum);
    }
  }
}

} // namespace

Footprint::Footprint(std::shared_ptr<GridProblem> problem,
                     search::Choice chosen, bool followsSpeed)
    : grid(std::move(problem)), choice(std::move(chosen)) {
  Inventory inventory = grid->inventoryOf(choice);
  batchAxes = inventory.batchAxes;
  reshardSeconds = inventory.reshardSeconds;
  for (const Inventory::Launch &launch : inventory.launches)
    for (auto [loop, axes] : llvm::enumerate(launch.split.dims))
      hasUnevenShards |=
          (axes & grid->costs().unevenAxes()) &&
          int(loop) != grid->step().signatures[launch.signature].sampleLoop;
  std::vector<std::vector<double>> bySpeed = fractionsBySpeed(grid->costs());
  if (followsSpeed)
    fractions = bySpeed;
  sortRanks(*this, bySpeed);
  countBytes(*this, inventory);
  findCurves(*this, inventory);
}

std::vector<double> Footprint::secondsOf(const Inventory &inventory,
                                         const DeviceCost &device,
                                         int64_t samples) const {
  RankKind kind{&device, kinds.front().fractions};
  return Shards(*this, kind).secondsOf(inventory, samples);
}

bool Footprint::hasReplicatedState() const {
  return llvm::any_of(sets, [&](const WeightSet &set) {
    return !set.isGiven && grid->costs().partsOf(set.owners) > 1;
  });
}

double Footprint::bytesOf(const Inventory::Stored &stored) const {
  return Shards(*this, kinds.front()).bytesOf(stored);
}

} // namespace partita::planner
