//===- Footprint.cpp - What a choice of splits asks of ranks --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/Footprint.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Plan/Cost/FusedStep.h"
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
    for (const auto &[d, size, axes] :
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

void countActivations(Footprint::RankKind &kind, const StepGraph &graph,
                      const FusedStep &fused) {
  std::vector<bool> isSaved(graph.tensors.size());
  for (auto [i, tensor] : llvm::enumerate(graph.tensors))
    if (tensor.isSaved)
      isSaved[fused.bufferOf(int(i))] = true;
  double largest = 0;
  for (auto [i, bytes] : llvm::enumerate(fused.storedBytes)) {
    // The logits are among the working bytes.
    kind.savedBytes += isSaved[i] && !fused.isLogits[i] ? bytes : 0;
    // What stays inside a fused kernel takes no memory.
    if (const Tensor &tensor = graph.tensors[i];
        tensor.producer < 0 || tensor.user < 0 ||
        fused.kernelOf[tensor.producer] < 0 ||
        fused.kernelOf[tensor.producer] != fused.kernelOf[tensor.user])
      largest = std::max(largest, bytes);
  }
  kind.workingBytes = 2 * largest;
}

void countBytes(Footprint &made, const Inventory &inventory,
                llvm::ArrayRef<FusedStep> fused) {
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
  for (auto [kind, step] : llvm::zip(made.kinds, fused)) {
    double trained = 0;
    for (auto [set, bytes] : llvm::zip(made.sets, kind.weights))
      trained += set.axes ? bytes.gradients : 0;
    made.trainedBytes = std::max(made.trainedBytes, trained);
    Shards shards(made, kind);
    for (const Inventory::Stored &saved : inventory.saved)
      if (saved.tensor->batchDim < 0)
        kind.fixedBytes += shards.bytesOf(saved);
    countActivations(kind, made.grid->step(), step);
  }
}

/// The launches of a kind of rank after fusion.
class FusedLaunches {
public:
  FusedLaunches(const Inventory &inventory, const FusedStep &fused)
      : remaining(inventory.launches.size(), 0) {
    for (auto [i, use] : llvm::enumerate(inventory.uses))
      if (use.launch >= 0 && fused.isLaunched(int(i)))
        remaining[use.launch] += 1 / inventory.launches[use.launch].count;
    for (double bytes : fused.kernelBytes)
      if (bytes > 0)
        ++kernels[bytes];
  }

  /// Turns the seconds of the inventory's launches into those that remain, and
  /// appends those of all fused kernels.
  void fuse(std::vector<double> &seconds, const DeviceCost &device,
            int64_t samples) const {
    double before = std::accumulate(seconds.begin(), seconds.end(), 0.0);
    for (auto [each, share] : llvm::zip(seconds, remaining))
      each *= share;
    double &ofKernels = seconds.emplace_back(0);
    for (auto [bytes, count] : kernels)
      ofKernels += count * device.stream(double(samples) * bytes);
    // A profile has measured the step after fusion.
    double after = std::accumulate(seconds.begin(), seconds.end(), 0.0);
    if (!device.group.profile.points.empty() && after > 0)
      for (double &each : seconds)
        each *= before / after;
  }

private:
  /// By launch of the inventory, the share of its operations that stay apart.
  std::vector<double> remaining;
  /// The number of fused kernels, by the bytes of a sample.
  std::map<double, double> kernels;
};

void findCurves(Footprint &made, const Inventory &inventory,
                llvm::ArrayRef<FusedStep> fused) {
  std::vector<FusedLaunches> launches;
  for (const FusedStep &step : fused)
    launches.emplace_back(inventory, step);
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
    for (auto [kind, ofKind] : llvm::zip(made.kinds, launches)) {
      std::vector<double> &own = seconds.emplace_back(
          Shards(made, kind).secondsOf(inventory, samples));
      ofKind.fuse(own, *kind.device, samples);
      kind.curve.add(samples, std::accumulate(own.begin(), own.end(), 0.0));
    }
    for (Footprint::ShardKind &shard : made.shardKinds) {
      double sum = 0;
      for (size_t i = 0; i < seconds.front().size(); ++i) {
        double slowest = 0;
        for (size_t kind : shard.kinds)
          slowest = std::max(slowest, seconds[kind][i]);
        sum += slowest;
      }
      shard.curve.add(samples, sum);
    }
  }
}

void findStretches(Footprint &made, const Inventory &inventory) {
  const StepGraph &graph = made.grid->step();
  Shards shards(made, made.kinds.front());
  std::vector<double> unread(graph.tensors.size());
  Footprint::Stretch all;
  for (const Inventory::Weight &weight : inventory.weights)
    all.weights += unread[weight.tensor - graph.tensors.data()] =
        shards.bytesOf(weight);
  auto bucket = double(dist::usualBucketBytes(int64_t(all.weights)));
  std::vector<double> launches = shards.secondsOf(
      inventory, llvm::divideCeilSigned(std::max<int64_t>(graph.batch, 1),
                                        int64_t(made.kindOfShard.size())));
  made.stretches.emplace_back();
  for (auto [operation, use] : llvm::zip(graph.operations, inventory.uses)) {
    if (!operation.isForward)
      continue;
    double bytes = 0;
    for (int operand : operation.operands)
      bytes += std::exchange(unread[operand], 0);
    if (bytes > 0 && made.stretches.back().weights >= bucket)
      made.stretches.emplace_back();
    double seconds = use.launch < 0 ? 0
                                    : launches[use.launch] /
                                          inventory.launches[use.launch].count;
    made.stretches.back().weights += bytes;
    made.stretches.back().seconds += seconds;
    all.seconds += seconds;
  }
  for (Footprint::Stretch &stretch : made.stretches) {
    stretch.weights /= std::max(all.weights, 1.0);
    stretch.seconds /= std::max(all.seconds, 1e-15);
  }
}

/// Neighbouring axes that are always used together count as one, so that the
/// batch over `pc = 4, pr = 2` is the same as over `data = 8`.
llvm::hash_code hashOfShardings(const GridCost &cost,
                                const Inventory &inventory) {
  std::vector<Axes> used;
  for (LayoutId layout : inventory.layouts)
    if (layout >= 0) {
      llvm::append_range(used, cost.layout(layout).dims);
      used.push_back(cost.layout(layout).partial);
    }
  for (const Inventory::Use &use : inventory.uses)
    if (use.launch >= 0)
      llvm::append_range(used, inventory.launches[use.launch].split.dims);

  std::vector<int64_t> sizes;
  std::vector<Axes> merged(used.size(), 0);
  size_t before = 0;
  for (auto [axis, size] : llvm::enumerate(cost.shape().sizes)) {
    if (size == 1)
      continue;
    if (sizes.empty() || llvm::any_of(used, [&, axis = axis](Axes axes) {
          return (axes >> axis & 1) != (axes >> before & 1);
        }))
      sizes.push_back(1);
    sizes.back() *= size;
    before = axis;
    for (auto [to, from] : llvm::zip(merged, used))
      to |= Axes((from >> axis & 1) << (sizes.size() - 1));
  }
  llvm::hash_code hash =
      llvm::hash_combine(llvm::ArrayRef(sizes), llvm::ArrayRef(merged));
  // A gradient that no other rank has a part of needs no method.
  for (const Inventory::Weight &weight : inventory.weights)
    if (cost.partsOf(weight.axes) > 1)
      hash = llvm::hash_combine(hash, weight.method);
  return hash;
}

} // namespace

Footprint::Footprint(std::shared_ptr<GridProblem> problem,
                     search::Choice chosen, bool followsSpeed)
    : grid(std::move(problem)), choice(std::move(chosen)) {
  Inventory inventory = grid->inventoryOf(choice);
  batchAxes = inventory.batchAxes;
  reshardSeconds = inventory.reshardSeconds;
  reshardLatency =
      grid->costs().call(cost::CallKind::all_gather, /*bytes=*/1,
                         Axes(1u << (grid->shape().sizes.size() - 1)));
  numReshards = llvm::count_if(inventory.uses, [](const Inventory::Use &use) {
    return use.reshardSeconds > 0;
  });
  for (const Inventory::Launch &launch : inventory.launches)
    for (auto [loop, axes] : llvm::enumerate(launch.split.dims))
      hasUnevenShards |=
          (axes & grid->costs().unevenAxes()) &&
          int(loop) != grid->step().signatures[launch.signature].sampleLoop;
  std::vector<std::vector<double>> bySpeed = fractionsBySpeed(grid->costs());
  if (followsSpeed)
    fractions = bySpeed;
  sortRanks(*this, bySpeed);
  std::vector<FusedStep> fused;
  for (const RankKind &kind : kinds)
    fused.emplace_back(*grid, inventory, [&](const Inventory::Stored &stored) {
      return Shards(*this, kind).bytesOf(stored);
    });
  countBytes(*this, inventory, fused);
  findCurves(*this, inventory, fused);
  findStretches(*this, inventory);
  shardings = llvm::hash_combine(hashOfShardings(grid->costs(), inventory),
                                 followsSpeed);
}

std::vector<double> Footprint::secondsOf(const Inventory &inventory,
                                         const DeviceCost &device,
                                         int64_t samples) const {
  RankKind kind{&device, kinds.front().fractions};
  return Shards(*this, kind).secondsOf(inventory, samples);
}

bool Footprint::hasReplicatedState(double share) const {
  double all = 0, replicated = 0;
  for (auto [set, bytes] : llvm::zip(sets, kinds.front().weights)) {
    all += bytes.total();
    if (!set.isGiven && grid->costs().partsOf(set.owners) > 1)
      replicated += bytes.total();
  }
  return replicated > share * all;
}

double Footprint::bytesOf(const Inventory::Stored &stored) const {
  return Shards(*this, kinds.front()).bytesOf(stored);
}

} // namespace partita::planner
