//===- Balance.cpp - Cuts and the estimate of one pipeline ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Balance.h"
#include "passes/Plan/Cost/Cuts.h"
#include "passes/Schedule/Order/StepProblem.h"

using partita::dist::PipelineOrder;

namespace partita::planner {

namespace {

/// Returns the bytes of a sample at a cut that a stage may well get: the
/// narrowest one near its place among equal stages.
double likelyCutBytes(const ChainCost &costs, int64_t stage, int64_t stages) {
  int64_t size = costs.chain.size(), middle = size * (stage + 1) / stages;
  int64_t reach = std::max<int64_t>(size / stages / 2, 3);
  return *std::min_element(
      costs.cutBytes.begin() + std::max<int64_t>(middle - reach, 1),
      costs.cutBytes.begin() + std::min(middle + reach + 1, size));
}

/// Returns the seconds of exchanging the gradients of weights that the first
/// and the last stage share, if these are on different pipeline ranks.
double tiedSeconds(const RankLoads &loads) {
  const ChainCost &costs = *loads.shape.costs;
  int64_t first = loads.shape.placement->front(),
          last = loads.shape.placement->back();
  double bytes = 0;
  for (const ChainCost::Tied &weight : costs.tied)
    if (weight.layers.back() - weight.layers.front() > costs.chain.size() / 2)
      bytes += costs.chain.graph.wireShare * weight.load.gradients;
  return first == last || bytes == 0
             ? 0
             : 2 * loads.linkBetween(first, last).message(bytes);
}

/// How good some cuts are; less is better.
struct Imbalance {
  double overflow = 0, slowest = 0, spread = 0;

  bool isBelow(const Imbalance &other) const {
    // Rounding errors must not make moves go in circles.
    constexpr double kClearly = 1 - 1e-9;
    if (overflow != other.overflow)
      return overflow < kClearly * other.overflow;
    return slowest < kClearly * other.slowest ||
           (slowest <= other.slowest && spread < kClearly * other.spread);
  }
};

Imbalance imbalanceOf(const RankLoads &loads, int64_t rank,
                      const Boundaries &cuts) {
  RankLoad load = loads.loadOf(rank, cuts);
  double excess = std::max(0.0, load.memory / loads.limitOf(rank) - 1);
  double pace = loads.paceOf(rank, load);
  // Messages also lengthen the first and the last micro-batch's way.
  double cost = pace + load.link / double(loads.shape.microBatches);
  return {excess * excess, pace, cost * cost * cost * cost};
}

Imbalance sumOf(llvm::ArrayRef<Imbalance> ranks) {
  Imbalance all;
  for (const Imbalance &rank : ranks) {
    all.overflow += rank.overflow;
    all.slowest = std::max(all.slowest, rank.slowest);
    all.spread += rank.spread;
  }
  return all;
}

/// Adds what the holders of tied weights send each other at the end of a step.
void addTiedChannels(const RankLoads &loads, const Boundaries &cuts,
                     pipeline::Problem &problem) {
  const ChainCost &costs = *loads.shape.costs;
  std::map<std::pair<int64_t, int64_t>, double> bytes;
  for (const ChainCost::Tied &weight : costs.tied) {
    int64_t first = -1;
    for (int64_t stage = 0; stage < loads.numStages(); ++stage) {
      if (!weight.isReadIn(cuts[stage], cuts[stage + 1]))
        continue;
      if (first < 0)
        first = stage;
      if (problem.placement[stage] != problem.placement[first])
        bytes[{first, stage}] +=
            costs.chain.graph.wireShare * weight.load.gradients;
    }
  }
  for (auto [stages, size] : bytes) {
    auto [first, other] = stages;
    if (size == 0)
      continue;
    cost::AlphaBeta link =
        loads.linkBetween(problem.placement[first], problem.placement[other]);
    pipeline::Fragment sums{pipeline::Kind::weights, first};
    for (auto [from, to] :
         {std::pair(pipeline::Fragment{pipeline::Kind::weights, other}, sums),
          std::pair(sums, pipeline::Fragment{pipeline::Kind::update, other})})
      problem.channels.push_back(
          {from, to, link.beta * size, link.alpha, pipeline::Batches::last});
  }
}

} // namespace

PipelineGuess guessPipeline(const RankLoads &loads) {
  const PipelineShape &shape = loads.shape;
  int64_t ranks = loads.numRanks(), stages = loads.numStages();
  int size = shape.costs->chain.size();
  std::vector<double> speeds, link(ranks, 0);
  for (int64_t rank = 0; rank < ranks; ++rank)
    speeds.push_back(1 /
                     std::max(loads.secondsOf(rank).forward(0, size), 1e-15));
  double allSpeeds = std::accumulate(speeds.begin(), speeds.end(), 0.0);
  double messages = 0;
  for (int64_t stage = 0; stage + 1 < stages; ++stage) {
    double seconds = loads.linkAfter(stage).message(
        likelyCutBytes(*shape.costs, stage, stages));
    link[(*shape.placement)[stage]] += seconds;
    link[(*shape.placement)[stage + 1]] += seconds;
    messages += 2 * seconds;
  }

  PipelineGuess guess;
  double rate = 0, port = 0, update = 0, needed = 0, available = 0;
  // No cut divides a layer, so the slowest one bounds the pace.
  double slowestLayer = HUGE_VAL;
  for (int64_t rank = 0; rank < ranks; ++rank) {
    double share = speeds[rank] / allSpeeds;
    RankLoad load = loads.meanLoadOf(rank, share);
    double recomputed = std::clamp((load.memory - loads.limitOf(rank)) /
                                       std::max(load.savable, 1.0),
                                   0.0, 1.0);
    guess.recomputed += share * recomputed;
    rate += share / std::max(load.compute + recomputed * load.replay +
                                 (loads.hasCollectives(rank) ? link[rank] : 0),
                             1e-15);
    slowestLayer =
        std::min(slowestLayer,
                 load.compute / share * loads.secondsOf(rank).largestShare);
    port = std::max(port, link[rank]);
    update = std::max(update, load.update);
    needed += load.memory - load.savable;
    available += loads.limitOf(rank);
  }
  guess.fullness = needed / available;

  // A micro-batch takes `latency` through all stages and back, and only so many
  // are under way at once.
  double compute = 1 / rate, latency = double(ranks) * compute + messages;
  double pace = std::max({compute, port, slowestLayer});
  if (loads.inFlight.front() < shape.microBatches)
    pace = std::max(pace, latency / double(loads.inFlight.front()));
  int64_t chunks = stages / ranks;
  double bubble = double(ranks - 1) * compute / double(chunks);
  if (shape.order == PipelineOrder::zero_bubble) {
    const ChainCost::Seconds &seconds = loads.secondsOf(0);
    double weights = seconds.weights(0, size);
    bubble *=
        std::max(0.0, 1 - 2 * weights /
                              std::max(seconds.forward(0, size) +
                                           seconds.backward(0, size) + weights,
                                       1e-15));
  }
  guess.seconds = std::max(double(shape.microBatches - 1) * pace + compute +
                               bubble + messages,
                           latency) +
                  update + tiedSeconds(loads);
  return guess;
}

Boundaries balanceStages(const RankLoads &loads, const PipelineGuess &guess) {
  const PipelineShape &shape = loads.shape;
  const ChainCost &costs = *shape.costs;
  // Any stage may recompute all its layers, but the mean one does not.
  double recomputed = costs.replays.isOptional ? guess.recomputed : 1;
  int size = costs.chain.size();
  stages::Chain chain;
  auto addWeight = [&](const WeightLoad &load, std::vector<int> layers) {
    chain.weights.push_back({load.read, load.gradients,
                             load.copied + load.state, std::move(layers)});
  };
  for (int i = 0; i < size; ++i) {
    chain.layers.push_back(
        {costs.chain.nameOf(i), costs.cutBytes[i], costs.cutBytes[i],
         (recomputed > 0 ? costs.kept : costs.saved)(i, i + 1),
         costs.working(i, i + 1)});
    addWeight(costs.weightsOf(i, i + 1), {i});
  }
  for (const ChainCost::Tied &weight : costs.tied)
    addWeight(weight.load, weight.layers);

  stages::CutProblem problem;
  problem.placement = *shape.placement;
  problem.inFlight = loads.inFlight;
  problem.microBatches = shape.microBatches;
  problem.samples = double(shape.samples);
  problem.link = [&](int64_t from, int64_t to) {
    return loads.linkBetween(from, to);
  };
  for (int64_t index = 0; index < loads.numRanks(); ++index) {
    stages::PipeRank &rank = problem.ranks.emplace_back();
    const ChainCost::Seconds &seconds = loads.secondsOf(index);
    for (int i = 0; i < size; ++i)
      rank.seconds.push_back(
          {seconds.forward(i, i + 1),
           seconds.backward(i, i + 1) + recomputed * seconds.replay(i, i + 1),
           seconds.weights(i, i + 1)});
    rank.memory = loads.limitOf(index);
    rank.samples = double(loads.samplesOf(index));
    for (auto [stage, share] :
         {std::pair(1, &rank.stateShare), std::pair(2, &rank.gradientShare),
          std::pair(3, &rank.valueShare)})
      *share = shape.zero >= stage ? 1 / double(loads.replicasOf(index)) : 1;
  }
  Boundaries cuts = stages::findCuts(chain, problem).firstLayers;
  cuts.push_back(size);
  improveCuts(loads, cuts);
  return cuts;
}

void improveCuts(const RankLoads &loads, Boundaries &cuts) {
  // A move shifts a run of cuts alike, so that the stages between them keep
  // their length. The next narrow cut may be a whole block away.
  constexpr int64_t kLongestRun = 16, kMostSweeps = 32;
  int reach = std::clamp(loads.shape.costs->chain.longestBlock(), 3, 8);
  int64_t stages = loads.numStages();
  std::vector<Imbalance> ranks, moved;
  for (int64_t rank = 0; rank < loads.numRanks(); ++rank)
    ranks.push_back(imbalanceOf(loads, rank, cuts));
  Imbalance best = sumOf(ranks);
  auto tryShift = [&](int64_t first, int64_t last, int by) {
    if (cuts[first] + by <= cuts[first - 1] ||
        cuts[last] + by >= cuts[last + 1])
      return false;
    auto shift = [&](int layers) {
      for (int64_t cut = first; cut <= last; ++cut)
        cuts[cut] += layers;
    };
    shift(by);
    moved = ranks;
    // The stage that grows mostly rules the move out.
    int64_t grown = (*loads.shape.placement)[by > 0 ? first - 1 : last];
    Imbalance own = imbalanceOf(loads, grown, cuts);
    if (own.overflow <= best.overflow &&
        (best.overflow > 0 || own.slowest <= best.slowest)) {
      for (int64_t stage = first - 1; stage <= last; ++stage) {
        int64_t rank = (*loads.shape.placement)[stage];
        moved[rank] = imbalanceOf(loads, rank, cuts);
      }
      if (Imbalance all = sumOf(moved); all.isBelow(best)) {
        best = all;
        std::swap(ranks, moved);
        return true;
      }
    }
    shift(-by);
    return false;
  };
  bool hasMoved = true;
  for (int64_t sweep = 0; sweep < kMostSweeps && std::exchange(hasMoved, false);
       ++sweep)
    for (int64_t first = 1; first < stages; ++first)
      for (int64_t last = first; last < std::min(stages, first + kLongestRun);
           ++last)
        for (int by = 1; by <= reach; ++by)
          hasMoved |= tryShift(first, last, by) || tryShift(first, last, -by);
}

PipelineEstimate estimatePipeline(RankLoads &loads, const Boundaries &cuts) {
  const PipelineShape &shape = loads.shape;
  PipelineEstimate made;
  made.cuts = cuts;
  made.stages.seconds.resize(loads.numStages());
  made.stages.recomputedEnds.resize(loads.numStages());
  auto measure = [&] {
    made.ranks.clear();
    made.fullness = 0;
    for (int64_t rank = 0; rank < loads.numRanks(); ++rank) {
      made.ranks.push_back(loads.loadOf(rank, cuts, &made.stages));
      made.fullness = std::max(made.fullness,
                               made.ranks.back().memory / loads.limitOf(rank));
    }
  };
  measure();

  pipeline::Problem problem;
  problem.placement = *shape.placement;
  problem.order = pipeline::orderOf(shape.order);
  problem.warmup = shape.warmup;
  problem.microBatches = shape.microBatches;
  problem.stages = made.stages.seconds;
  // A transfer occupies the comm stream for its latency too.
  for (int64_t stage = 0; stage + 1 < loads.numStages(); ++stage)
    problem.connect(stage, stage + 1,
                    loads.messageSeconds(stage, cuts[stage + 1]));
  addTiedChannels(loads, cuts, problem);
  for (auto [rank, load] : llvm::enumerate(made.ranks)) {
    problem.hasCollectives.push_back(loads.hasCollectives(int64_t(rank)));
    problem.updateSeconds.push_back(load.update);
  }
  std::optional<pipeline::Schedule> schedule = pipeline::schedule(problem);
  made.seconds = schedule ? schedule->seconds : HUGE_VAL;
  if (schedule && schedule->mostLive != loads.inFlight) {
    loads.inFlight = schedule->mostLive;
    measure();
  }
  return made;
}

} // namespace partita::planner
