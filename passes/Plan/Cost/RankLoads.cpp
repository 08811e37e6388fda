//===- RankLoads.cpp - Time and memory of pipeline ranks ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/RankLoads.h"

namespace partita::planner {

/// The size at which collectives are priced. Buckets are about so large.
constexpr double kTypicalBytes = 4 * kBucketBytes;

RankLoads::RankLoads(const PipelineShape &shape, const cost::Machine &machine,
                     PipelineCorrections learned)
    : shape(shape), machine(machine), corrections(std::move(learned)),
      ranks(shape.division->size()) {
  const Division &division = *shape.division;
  const std::vector<int64_t> &placement = *shape.placement;
  ChainCost &costs = *shape.costs;
  const GridCost &grid = costs.footprint.grid->costs();
  int64_t widest = grid.shape().numRanks();
  for (auto [stage, rank] : llvm::enumerate(placement))
    ranks[rank].stages.push_back(int64_t(stage));
  for (auto [i, rank, devices] : llvm::enumerate(ranks, division)) {
    rank.samples =
        llvm::divideCeilSigned(shape.samples * widest, devices.size());
    rank.replicas = std::max<int64_t>(
        grid.partsOf(costs.syncAxes) * devices.size() / widest, 1);
    rank.seconds = &costs.secondsOn(*devices.slowest, rank.samples);
    rank.pace = corrections.pace *
                (corrections.paces.empty() ? 1 : corrections.paces[i]);
    if (i > 0 && devices.slowest == division[i - 1].slowest &&
        devices.size() == division[i - 1].size() &&
        devices.perNode == division[i - 1].perNode) {
      rank.stream = ranks[i - 1].stream;
      rank.collective = ranks[i - 1].collective;
      continue;
    }
    rank.stream =
        devices.slowest->stream(4 * kTypicalBytes) / kTypicalBytes / 4;
    if (rank.replicas == 1)
      continue;
    cost::Placement place =
        cost::placementOf({rank.replicas, devices.size() / rank.replicas},
                          /*axes=*/{0}, devices.perNode);
    rank.collective = cost::callSeconds({cost::CallKind::all_gather, "",
                                         4 * kTypicalBytes, place},
                                        machine) /
                      kTypicalBytes / 4;
  }

  std::vector<bool> leavesNode(ranks.size());
  for (auto [from, to] : llvm::zip(placement, llvm::drop_begin(placement)))
    if (division[from].node != division[to].node)
      leavesNode[from] = leavesNode[to] = true;
  for (auto [i, devices] : llvm::enumerate(division))
    senders[devices.node] += leavesNode[i] ? devices.perNode : 0;
  for (auto [from, to] : llvm::zip(placement, llvm::drop_begin(placement))) {
    cost::AlphaBeta &link = links.emplace_back();
    if (from == to)
      continue;
    link = linkBetween(from, to);
    link.beta *= double(std::max(ranks[from].samples, ranks[to].samples));
  }

  int64_t ofRank = shape.warmup * (numRanks() - 1) + 1;
  for (auto [stage, rank] : llvm::enumerate(placement)) {
    bool defers = shape.order == dist::PipelineOrder::zero_bubble;
    int64_t count = dist::microBatchesInFlight(
        defers ? dist::PipelineOrder::one_f_one_b : shape.order, shape.warmup,
        placement, int64_t(stage), shape.microBatches);
    if (defers)
      count = std::max(count, llvm::divideCeilSigned(
                                  ofRank, int64_t(ranks[rank].stages.size())));
    inFlight.push_back(std::min(count, shape.microBatches));
  }
}

cost::AlphaBeta RankLoads::linkBetween(int64_t from, int64_t to) const {
  int64_t a = (*shape.division)[from].node, b = (*shape.division)[to].node;
  return cost::linkOfMessages(
      machine, a != b,
      a == b ? 1 : std::max<int64_t>({senders.at(a), senders.at(b), 1}));
}

bool RankLoads::hasCollectives(int64_t rank) const {
  return shape.costs->reshards() || (shape.zero > 1 && replicasOf(rank) > 1);
}

double RankLoads::paceOf(int64_t rank, const RankLoad &load) const {
  // Collectives and transfers take turns on one stream.
  return (hasCollectives(rank) ? load.compute + load.link
                               : std::max(load.compute, load.link)) +
         load.update / double(shape.microBatches);
}

double RankLoads::messageSeconds(int64_t stage, int cut) const {
  return links[stage].message(shape.costs->cutBytes[cut]);
}

std::pair<double, double> RankLoads::depthsOf(int64_t stage) const {
  if (shape.order != dist::PipelineOrder::zero_bubble)
    return {double(inFlight[stage]), 0};
  int64_t untilBackward =
      std::min(inFlight[stage], shape.warmup * (numStages() - 1 - stage) + 1);
  return {double(untilBackward), double(inFlight[stage] - untilBackward + 1)};
}

RankLoads::Work RankLoads::workOf(const Rank &rank, int begin, int end) const {
  const ChainCost &costs = *shape.costs;
  return {{rank.seconds->forward(begin, end),
           rank.seconds->backward(begin, end),
           rank.seconds->weights(begin, end)},
          costs.weightsOf(begin, end),
          costs.largestGradient(begin, end),
          costs.largestRead(begin, end)};
}

pipeline::StageSeconds RankLoads::secondsOf(const Rank &rank,
                                            const Work &work) const {
  pipeline::StageSeconds seconds = work.seconds;
  // A kernel reads the sum that it adds a gradient to.
  if (shape.microBatches > 1)
    seconds.weights += rank.stream * work.weights.gradients;
  for (double *each : {&seconds.forward, &seconds.backward, &seconds.weights})
    *each *= rank.pace;
  if (shape.zero < 2 || rank.replicas == 1)
    return seconds;
  // Each call of ZeRO 2 and 3 begins or ends with a bucket that nothing hides.
  auto exposed = [&](double bytes, double largest, double hidden) {
    return std::max(rank.collective * bytes - hidden,
                    rank.collective * std::min(largest, bytes));
  };
  double wire = shape.costs->chain.graph.wireShare;
  double gathered = shape.zero == 3 ? work.weights.read : 0;
  double reduced = shape.sumsApart ? 0 : wire * work.weights.gradients;
  seconds.forward += exposed(gathered, work.largestRead, seconds.forward);
  if (shape.order == dist::PipelineOrder::zero_bubble) {
    seconds.backward += exposed(gathered, work.largestRead, seconds.backward);
    seconds.weights +=
        exposed(reduced, wire * work.largestGradient, seconds.weights);
  } else {
    seconds.weights += exposed(gathered + reduced, work.largestGradient,
                               seconds.backward + seconds.weights);
  }
  return seconds;
}

void RankLoads::addState(const Rank &rank, const Work &all,
                         RankLoad &load) const {
  const WeightLoad &weights = all.weights;
  int zero = rank.replicas > 1 ? shape.zero : 0;
  auto shareFrom = [&](int stage) {
    return zero >= stage ? 1 / double(rank.replicas) : 1;
  };
  load.persistent += shareFrom(3) * weights.read +
                     (shape.sumsApart ? 1 : shareFrom(2)) * weights.gradients +
                     shareFrom(1) * (weights.copied + weights.state);
  // One bucket is in use and one on its way.
  if (zero == 3)
    load.memory += 2 * all.largestRead;
  if (shape.sumsApart)
    load.memory += weights.gradients;
  else if (zero >= 2)
    load.memory += 2 * all.largestGradient;

  // The update reads gradient, parameter and state, and writes the latter two.
  // Clipping reads the gradient once more.
  const StepGraph &graph = shape.costs->chain.graph;
  load.update += rank.pace * rank.stream * shareFrom(1) *
                 ((graph.needsGradientNorm ? 4 : 3) * weights.gradients +
                  2 * weights.state + weights.copied / 2);
  double reduced = rank.collective * graph.wireShare * weights.gradients;
  double hidden = all.seconds.backward + all.seconds.weights;
  if (zero < 2)
    load.update += std::max(0.0, (zero == 0 ? 2 : 1) * reduced - hidden);
  if (zero == 1 || zero == 2)
    load.update += rank.collective * (weights.gradients - weights.copied / 2);
}

RankLoad RankLoads::loadOf(int64_t index, const Boundaries &cuts,
                           Details *details) const {
  const Rank &rank = ranks[index];
  const ChainCost &costs = *shape.costs;
  auto samples = double(rank.samples);
  RankLoad load;
  Work all;
  double working = 0;
  llvm::SmallVector<Work, 2> works;
  for (int64_t stage : rank.stages) {
    int begin = cuts[stage], end = cuts[stage + 1];
    Work &work = works.emplace_back(workOf(rank, begin, end));
    for (const ChainCost::Tied &weight : costs.tied)
      if (weight.isReadIn(begin, end))
        work.weights += weight.load;
    all.weights += costs.weightsOf(begin, end);
    all.seconds.backward += work.seconds.backward + work.seconds.weights;
    all.largestGradient = std::max(all.largestGradient, work.largestGradient);
    all.largestRead = std::max(all.largestRead, work.largestRead);
    working = std::max(working, costs.working(begin, end));
    // Each end of a cut has two mailboxes, one of which may be in use twice.
    constexpr double kMailboxes = 4;
    auto [untilBackward, untilWeights] = depthsOf(stage);
    load.memory +=
        samples * (untilBackward * costs.saved(begin, end) +
                   untilWeights * costs.deferred(begin, end) +
                   kMailboxes * (costs.cutBytes[begin] + costs.cutBytes[end]));
    if (stage > 0)
      load.link += messageSeconds(stage - 1, begin);
    if (stage + 1 < numStages())
      load.link += messageSeconds(stage, end);
  }
  for (const ChainCost::Tied &weight : costs.tied) {
    auto reads = [&](int64_t stage) {
      return weight.isReadIn(cuts[stage], cuts[stage + 1]);
    };
    if (llvm::none_of(rank.stages, reads))
      continue;
    bool isElsewhere = llvm::any_of(weight.layers, [&](int layer) {
      return (*shape.placement)[llvm::upper_bound(cuts, layer) - cuts.begin() -
                                1] != index;
    });
    // A weight of several pipeline ranks is not sharded, and its gradient also
    // lies in a mailbox.
    const WeightLoad &own = weight.load;
    if (isElsewhere) {
      load.persistent += own.read + own.copied + own.gradients + own.state;
      load.memory += 2 * own.gradients;
      load.update += rank.stream * (4 * own.gradients + 2 * own.state) +
                     2 * rank.collective * own.gradients;
    } else {
      all.weights += own;
    }
  }
  addState(rank, all, load);
  load.memory = load.persistent +
                corrections.transient * (load.memory + samples * working) +
                (corrections.bytes.empty() ? 0 : corrections.bytes[index]);

  // Earlier stages hold more micro-batches, and so gain more by recomputing.
  double scale = corrections.transient * samples;
  double live = 0;
  for (auto [stage, work] : llvm::zip(rank.stages, works)) {
    int begin = cuts[stage], end = begin;
    double depth = depthsOf(stage).first, dropped = 0;
    auto bytesWithCopies = [&] {
      return load.memory +
             scale * (std::max(live, std::min(costs.copies, dropped)) -
                      depth * dropped);
    };
    while (end < cuts[stage + 1] && !costs.replays.patterns.empty() &&
           (!costs.replays.isOptional || bytesWithCopies() > limitOf(index))) {
      end = costs.replays.isOptional
                ? std::min(costs.chain.blockEnd(end), cuts[stage + 1])
                : cuts[stage + 1];
      dropped = std::max(0.0, costs.saved(begin, end) - costs.kept(begin, end));
    }
    load.memory -= scale * depth * dropped;
    live = std::max(live, std::min(costs.copies, dropped));
    work.seconds.backward += rank.seconds->replay(begin, end);
    pipeline::StageSeconds seconds = secondsOf(rank, work);
    load.compute += seconds.forward + seconds.backward + seconds.weights;
    if (details) {
      details->seconds[stage] = seconds;
      details->recomputedEnds[stage] = end;
    }
  }
  load.memory += scale * live;
  return load;
}

RankLoad RankLoads::meanLoadOf(int64_t index, double share) const {
  const Rank &rank = ranks[index];
  const ChainCost &costs = *shape.costs;
  int size = costs.chain.size();
  Work work = workOf(rank, 0, size);
  for (const ChainCost::Tied &weight : costs.tied)
    work.weights += weight.load;
  for (double *each :
       {&work.seconds.forward, &work.seconds.backward, &work.seconds.weights,
        &work.weights.read, &work.weights.copied, &work.weights.gradients,
        &work.weights.state})
    *each *= share;
  // The largest weights are mostly those at the two ends.
  if (size > 2) {
    work.largestGradient = costs.largestGradient(1, size - 1);
    work.largestRead = costs.largestRead(1, size - 1);
  }
  RankLoad load;
  pipeline::StageSeconds seconds = secondsOf(rank, work);
  load.compute = seconds.forward + seconds.backward + seconds.weights;
  addState(rank, work, load);
  double bytes = share * double(rank.samples) / double(rank.stages.size());
  for (int64_t stage : rank.stages) {
    auto [untilBackward, untilWeights] = depthsOf(stage);
    load.memory += bytes * (untilBackward * costs.saved(0, size) +
                            untilWeights * costs.deferred(0, size));
    load.savable += corrections.transient * bytes * untilBackward *
                    std::max(0.0, costs.saved(0, size) - costs.kept(0, size));
  }
  load.memory = load.persistent + corrections.transient * load.memory;
  load.replay = rank.pace * share * rank.seconds->replay(0, size);
  if (!costs.replays.isOptional) {
    load.memory -= std::exchange(load.savable, 0);
    load.compute += std::exchange(load.replay, 0);
  }
  return load;
}

} // namespace partita::planner
