//===- StageModel.cpp - Time and memory of a stage ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/StageModel.h"
#include "llvm/ADT/STLExtras.h"
#include <map>
#include <numeric>

namespace partita::stages {

static double bytesOn(const PipeRank &rank, const ChainWeight &weight) {
  return rank.valueShare * weight.valueBytes +
         rank.gradientShare * weight.gradientBytes +
         rank.stateShare * weight.stateBytes;
}

static bool isReadBy(const ChainWeight &weight, int begin, int end) {
  auto reader = llvm::lower_bound(weight.layers, begin);
  return reader != weight.layers.end() && *reader < end;
}

static void accumulateInPlace(std::vector<double> &sums) {
  std::partial_sum(sums.begin(), sums.end(), sums.begin());
}

StageModel::StageModel(const Chain &chain, const CutProblem &problem)
    : chain(chain), problem(problem), layers(int(chain.layers.size())),
      stages(int(problem.placement.size())), savedSums(layers + 1),
      gradientSums(layers + 1), fastestRest(layers + 1), mostWorking(layers) {
  computeSums.assign(problem.ranks.size(), savedSums);
  weightSums = computeSums;
  std::map<std::vector<int>, ChainWeight> byReaders;
  for (const ChainWeight &weight : chain.weights) {
    if (weight.layers.size() > 1) {
      ChainWeight &sum = byReaders[weight.layers];
      sum = {sum.valueBytes + weight.valueBytes,
             sum.gradientBytes + weight.gradientBytes,
             sum.stateBytes + weight.stateBytes, weight.layers};
    } else if (!weight.layers.empty()) {
      gradientSums[weight.layers[0] + 1] += weight.gradientBytes;
      for (auto [rank, sums] : llvm::zip(problem.ranks, weightSums))
        sums[weight.layers[0] + 1] += bytesOn(rank, weight);
    }
  }
  llvm::append_range(tied, llvm::make_second_range(byReaders));

  std::vector<double> widths;
  for (int i = layers - 1; i >= 0; --i) {
    const ChainLayer &layer = chain.layers[i];
    double fastest = HUGE_VAL;
    for (auto [rank, sums] : llvm::zip(problem.ranks, computeSums)) {
      sums[i + 1] = rank.seconds[i].total() +
                    (problem.recomputes ? rank.seconds[i].forward : 0);
      fastest = std::min(fastest, sums[i + 1]);
    }
    fastestRest[i] = fastestRest[i + 1] + fastest;
    savedSums[i + 1] = layer.savedBytes;
    double own =
        layer.workingBytes + (problem.recomputes ? layer.savedBytes : 0);
    mostWorking[i] = {own};
    if (i + 1 < layers)
      for (double later : mostWorking[i + 1])
        mostWorking[i].push_back(std::max(own, later));
    if (i > 0)
      widths.push_back(layer.forwardBytes);
  }
  llvm::for_each(computeSums, accumulateInPlace);
  llvm::for_each(weightSums, accumulateInPlace);
  accumulateInPlace(savedSums);
  accumulateInPlace(gradientSums);
  // Checkpoints are taken at narrow cuts.
  llvm::sort(widths);
  checkpointBytes = widths.empty() ? 0 : widths[widths.size() / 4];
  for (int stage = 0; stage < stages; ++stage) {
    toNext.push_back(linkBetween(stage, stage + 1));
    toPrevious.push_back(linkBetween(stage, stage - 1));
    toFirst.push_back(linkBetween(stage, 0));
  }
}

cost::AlphaBeta StageModel::linkBetween(int stage, int other) const {
  if (!problem.link || other < 0 || other == stages ||
      problem.placement[stage] == problem.placement[other])
    return {};
  return problem.link(problem.placement[stage], problem.placement[other]);
}

StageModel::Figures StageModel::withoutTied(int stage, int begin,
                                            int end) const {
  int64_t index = problem.placement[stage];
  const PipeRank &rank = problem.ranks[index];
  auto sum = [&](const std::vector<double> &sums) {
    return sums[end] - sums[begin];
  };
  static const ChainLayer kNoCut;
  const ChainLayer &in = begin > 0 ? chain.layers[begin] : kNoCut,
                   &out = end < layers ? chain.layers[end] : kNoCut;
  auto secondsOf = [&](cost::AlphaBeta link, double bytes) {
    return link.beta * problem.samples * bytes;
  };
  Figures made;
  made.compute = sum(computeSums[index]);
  made.sending = secondsOf(toNext[stage], out.forwardBytes) +
                 secondsOf(toPrevious[stage], in.backwardBytes);
  if (stage > 0)
    made.receiving += secondsOf(toNext[stage - 1], in.forwardBytes);
  if (stage + 1 < stages)
    made.receiving += secondsOf(toPrevious[stage + 1], out.backwardBytes);
  made.delay = made.sending + toNext[stage].alpha + toPrevious[stage].alpha;
  made.once = rank.secondsPerGradientByte * sum(gradientSums);

  auto inFlight = double(problem.inFlight[stage]);
  double saved = inFlight * sum(savedSums);
  // With n blocks, n checkpoints stay for each micro-batch and an n-th of the
  // saved values for one of them. The best n makes the two equal.
  if (problem.recomputes)
    saved = std::min(saved, 2 * std::sqrt(checkpointBytes * saved));
  made.held = sum(weightSums[index]) + rank.samples * saved;
  made.mailboxes =
      rank.samples *
      (inFlight * in.forwardBytes +
       2 * (in.backwardBytes + out.forwardBytes + out.backwardBytes));
  made.working = rank.samples * mostWorking[begin][end - begin - 1];
  return made;
}

void StageModel::addTied(const ChainWeight &weight, int stage, int begin,
                         Figures &figures) const {
  const PipeRank &rank = problem.ranks[problem.placement[stage]];
  figures.held += bytesOn(rank, weight);
  figures.once += rank.secondsPerGradientByte * weight.gradientBytes;
  // A later holder sends its terms of the gradient, and receives the sum.
  if (weight.layers.front() < begin && weight.gradientBytes > 0)
    figures.delay += 2 * toFirst[stage].message(weight.gradientBytes);
}

StageModel::Figures StageModel::of(int stage, int begin, int end) const {
  Figures made = withoutTied(stage, begin, end);
  for (const ChainWeight &weight : tied)
    if (isReadBy(weight, begin, end))
      addTied(weight, stage, begin, made);
  return made;
}

Cuts StageModel::evaluate(std::vector<int> firstLayers) const {
  size_t count = problem.ranks.size();
  std::vector<Figures> totals(count);
  std::vector<bool> isHeld(count * tied.size());
  for (int stage = 0; stage < stages; ++stage) {
    int begin = firstLayers[stage];
    int end = stage + 1 < stages ? firstLayers[stage + 1] : layers;
    auto index = size_t(problem.placement[stage]);
    Figures own = withoutTied(stage, begin, end);
    for (auto [i, weight] : llvm::enumerate(tied))
      if (!isHeld[i * count + index] && isReadBy(weight, begin, end)) {
        isHeld[i * count + index] = true;
        addTied(weight, stage, begin, own);
      }
    Figures &total = totals[index];
    for (auto field :
         {&Figures::compute, &Figures::sending, &Figures::receiving,
          &Figures::delay, &Figures::once, &Figures::held, &Figures::mailboxes})
      total.*field += own.*field;
    total.working = std::max(total.working, own.working);
  }
  Cuts cuts;
  cuts.firstLayers = std::move(firstLayers);
  double slowest = 0;
  for (auto [total, rank] : llvm::zip(totals, problem.ranks)) {
    cuts.computeSeconds.push_back(total.compute);
    cuts.linkSeconds.push_back(std::max(total.sending, total.receiving));
    cuts.bytes.push_back(total.bytes());
    cuts.fullness = std::max(cuts.fullness, total.bytes() / rank.memory);
    cuts.seconds += total.compute + total.delay;
    slowest = std::max(slowest,
                       double(problem.microBatches - 1) * total.periodOn(rank) +
                           total.once);
  }
  cuts.seconds += slowest;
  return cuts;
}

} // namespace partita::stages
