//===- ChainCost.cpp - What runs of layers cost under some splits ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/ChainCost.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "passes/Plan/Apply/StepLayers.h"
#include "passes/Recompute/Recomputation.h"
#include "llvm/Support/MathExtras.h"

namespace partita::planner {

void LayerMaxima::finish() {
  for (size_t span = 1; 2 * span <= levels.front().size(); span *= 2) {
    std::vector<double> next = levels.back();
    for (size_t i = 0; i + span < next.size(); ++i)
      next[i] = std::max(next[i], next[i + span]);
    levels.push_back(std::move(next));
  }
}

double LayerMaxima::operator()(int begin, int end) const {
  unsigned level = llvm::Log2_32(unsigned(end - begin));
  return std::max(levels[level][begin], levels[level][end - (1 << level)]);
}

bool ChainCost::Tied::isReadIn(int begin, int end) const {
  const int *first = llvm::lower_bound(layers, begin);
  return first != layers.end() && *first < end;
}

ChainCost::ChainCost(const StepChain &chain, const Replays &replays,
                     const std::shared_ptr<GridProblem> &grid,
                     const search::Choice &choice)
    : chain(chain), replays(replays),
      footprint(grid, choice, /*followsSpeed=*/false),
      inventory(grid->inventoryOf(choice)),
      fused(*grid, inventory, [&](const Inventory::Stored &stored) {
        return footprint.bytesOf(stored);
      }) {
  countActivations();
  countWeights();
}

/// Whether a backward operation computes nothing but gradients of weights.
static bool isWeightGradient(const StepGraph &graph,
                             const Operation &operation) {
  return llvm::all_of(operation.results, [&](int result) {
    return graph.tensors[result].batchDim < 0;
  });
}

void ChainCost::countActivations() {
  const StepGraph &graph = chain.graph;
  const std::vector<double> &storedBytes = fused.storedBytes;
  int size = chain.size();
  saved = kept = deferred = LayerSums(size);
  working = LayerMaxima(size);
  std::vector<bool> isSaved(graph.tensors.size()), isKept = isSaved,
                                                   isDeferred = isSaved;
  // By tensor of the forward pass, the last layer that reads it.
  std::vector<int> lastReader(graph.tensors.size(), -1);
  for (auto [i, operation] : llvm::enumerate(graph.operations)) {
    int layer = chain.layerOf[i];
    for (int result : operation.results)
      working.add(layer, 2 * storedBytes[result]);
    for (int operand : operation.operands) {
      int buffer = fused.bufferOf(operand),
          producer = graph.tensors[buffer].producer;
      auto count = [&](std::vector<bool> &isCounted, LayerSums &sums) {
        if (!isCounted[buffer])
          sums.add(layer, storedBytes[buffer]);
        isCounted[buffer] = true;
      };
      bool isForward = producer < 0 || graph.operations[producer].isForward;
      if (operation.isForward && chain.isStaged[i])
        lastReader[operand] = std::max(lastReader[operand], layer);
      if (isForward && !operation.isForward)
        count(isSaved, saved);
      if (isForward && !replays.isDropped[operand] &&
          (!operation.isForward || replays.isReplayed[i]))
        count(isKept, kept);
      if (!operation.isForward && isWeightGradient(graph, operation))
        count(isDeferred, deferred);
    }
  }
  for (LayerSums *sums : {&saved, &kept, &deferred})
    sums->finish();
  working.finish();
  // Automatic checkpoints lie about the root of the depth apart.
  int span = std::min(size, llvm::is_contained(replays.fraction.patterns,
                                               recompute::kEverything)
                                ? int(std::ceil(std::sqrt(size)))
                                : std::max(chain.longestBlock(), 2));
  for (int end = span; end <= size; ++end)
    copies = std::max(copies, saved(end - span, end) - kept(end - span, end));

  double wireShare = dist::wireShareOf(
      chain.getStepLayers().getStep()->getParentOfType<mlir::ModuleOp>());
  cutBytes.assign(size_t(size) + 1, 0);
  for (auto [tensor, bytes, last] :
       llvm::zip(graph.tensors, storedBytes, lastReader)) {
    if (tensor.producer < 0 || !chain.isStaged[tensor.producer])
      continue;
    double share = tensor.shape.elementBytes == 4 ? wireShare : 1;
    for (int cut = chain.layerOf[tensor.producer] + 1; cut <= last; ++cut)
      cutBytes[cut] += share * bytes;
  }
}

size_t ChainCost::setOf(const Inventory::Weight &weight) {
  std::optional<dist::SyncMethod> method;
  if (weight.isGiven)
    method = weight.method;
  bool reducesGradient = weight.isTrained && weight.axes != 0;
  for (auto [index, set] : llvm::enumerate(weightSets))
    if (set.method == method && set.owners == weight.owners &&
        set.reducesGradient == reducesGradient)
      return index;
  LayerSums sums(chain.size());
  LayerMaxima maxima(chain.size());
  weightSets.push_back({method, weight.owners, reducesGradient, sums, sums,
                        sums, sums, sums, maxima, maxima});
  return weightSets.size() - 1;
}

void ChainCost::countWeights() {
  std::map<Axes, double> reduced = {{0, 0}};
  for (const Inventory::Weight &weight : inventory.weights) {
    WeightBytes bytes =
        WeightBytes::of(footprint.bytesOf(weight), weight.isTrained,
                        weight.hasCopy, weight.stateFactor);
    reduced[weight.owners] += bytes.values();
    size_t index = setOf(weight);
    WeightSet &set = weightSets[index];
    llvm::ArrayRef<int> layers = chain.readersOf[weight.tensor->variable];
    for (int layer : layers) {
      set.largestGradient.add(layer, bytes.gradients);
      set.largestRead.add(layer, bytes.read);
    }
    if (layers.size() > 1)
      tied.push_back({layers, bytes, index});
    if (layers.size() != 1)
      continue;
    set.read.add(layers.front(), bytes.read);
    set.master.add(layers.front(), bytes.master);
    set.gradients.add(layers.front(), bytes.gradients);
    set.optimizer.add(layers.front(), bytes.optimizer);
    set.frozen.add(layers.front(), bytes.frozen);
  }
  syncAxes = llvm::max_element(reduced, llvm::less_second())->first;
  for (WeightSet &set : weightSets) {
    for (LayerSums *sums :
         {&set.read, &set.master, &set.gradients, &set.optimizer, &set.frozen})
      sums->finish();
    set.largestGradient.finish();
    set.largestRead.finish();
  }
}

const ChainCost::Seconds &ChainCost::secondsOn(const DeviceCost &device,
                                               int64_t samples) {
  auto [it, isNew] = times.try_emplace({&device, samples});
  Seconds &made = it->second;
  if (!isNew)
    return made;
  const StepGraph &graph = chain.graph;
  made.forward = made.backward = made.weights = made.replay =
      LayerSums(chain.size());
  std::vector<double> launches =
      footprint.secondsOf(inventory, device, samples);
  // Reshards were priced for a rank's share of the whole batch, and each
  // micro-batch pays their latency again.
  double share = std::min(1.0, double(samples * batchShards()) /
                                   double(std::max<int64_t>(graph.batch, 1)));
  std::vector<double> computes =
      fused.secondsOf(inventory, launches, device, samples);
  // The launches add up to what a profile has measured, after all fusion.
  double scale = 1;
  if (!device.group.profile.points.empty())
    scale = std::accumulate(launches.begin(), launches.end(), 0.0) /
            std::accumulate(computes.begin(), computes.end(), 1e-15);
  for (const auto &[i, operation, use] :
       llvm::enumerate(graph.operations, inventory.uses)) {
    double seconds = scale * computes[i];
    if (use.reshardSeconds > 0)
      seconds +=
          share * use.reshardSeconds + (1 - share) * footprint.reshardLatency;
    int layer = chain.layerOf[i];
    LayerSums &pass = operation.isForward ? made.forward
                      : chain.isStaged[i] && isWeightGradient(graph, operation)
                          ? made.weights
                          : made.backward;
    pass.add(layer, seconds);
    if (replays.isReplayed[i])
      made.replay.add(layer, seconds);
  }
  for (LayerSums *sums :
       {&made.forward, &made.backward, &made.weights, &made.replay})
    sums->finish();
  auto total = [&](int begin, int end) {
    return made.forward(begin, end) + made.backward(begin, end) +
           made.weights(begin, end);
  };
  for (int layer = 0; layer < chain.size(); ++layer)
    made.largestShare = std::max(made.largestShare,
                                 total(layer, layer + 1) /
                                     std::max(total(0, chain.size()), 1e-15));
  return made;
}

} // namespace partita::planner
