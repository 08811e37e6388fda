//===- CallOrders.cpp - Orders of calls that need no times ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Order/CallOrders.h"
#include "llvm/ADT/STLExtras.h"
#include "llvm/ADT/Sequence.h"
#include <array>

namespace partita::pipeline {
namespace {

std::vector<int64_t> stagesOf(const Problem &problem, int64_t rank) {
  std::vector<int64_t> stages;
  for (auto [stage, place] : llvm::enumerate(problem.placement))
    if (place == rank)
      stages.push_back(int64_t(stage));
  return stages;
}

/// Writes the calls of a rank, each for the next micro-batch of its fragment.
class OrderWriter {
public:
  OrderWriter(const Problem &problem, int64_t rank)
      : problem(problem), stages(stagesOf(problem, rank)),
        counts(problem.placement.size()) {}

  int64_t count(Kind kind, int64_t stage) const {
    return counts[stage][size_t(kind)];
  }

  /// Adds a call if one remains. The last weights calls are left to `finish`,
  /// because they must follow all backward calls.
  void add(Kind kind, int64_t stage) {
    if (count(kind, stage) < problem.microBatches - (kind == Kind::weights))
      append(kind, stage);
  }

  /// Adds the next weights call of a stage, after those of the rank's later
  /// stages for that micro-batch.
  void addWeights(int64_t stage) {
    int64_t batch = count(Kind::weights, stage);
    for (int64_t later : llvm::reverse(stages))
      if (later >= stage && count(Kind::weights, later) == batch)
        add(Kind::weights, later);
  }

  std::vector<Call> finish() {
    if (problem.order == Order::zeroBubble)
      for (int64_t stage : llvm::reverse(stages))
        while (count(Kind::weights, stage) < problem.microBatches)
          append(Kind::weights, stage);
    return std::move(calls);
  }

private:
  void append(Kind kind, int64_t stage) {
    calls.push_back({kind, stage, counts[stage][size_t(kind)]++});
  }

  const Problem &problem;
  std::vector<int64_t> stages;
  std::vector<std::array<int64_t, 3>> counts;
  std::vector<Call> calls;
};

std::vector<Call> interleavedOrder(const Problem &problem, int64_t rank) {
  int64_t ranks = problem.numRanks();
  int64_t chunks = int64_t(problem.placement.size()) / ranks;
  int64_t total = chunks * problem.microBatches;
  int64_t ahead =
      std::min((chunks - 1) * ranks + 2 * (ranks - 1 - rank), total);
  OrderWriter writer(problem, rank);
  for (int64_t i = 0; i < total + ahead; ++i) {
    if (i < total)
      writer.add(Kind::forward, i / ranks % chunks * ranks + rank);
    if (i >= ahead)
      writer.add(Kind::backward,
                 (chunks - 1 - (i - ahead) / ranks % chunks) * ranks + rank);
  }
  return writer.finish();
}

std::vector<Call> zeroBubbleVOrder(const Problem &problem, int64_t rank) {
  int64_t ranks = problem.numRanks(), down = rank, up = 2 * ranks - 1 - rank;
  constexpr Kind kF = Kind::forward, kI = Kind::backward, kW = Kind::weights;
  OrderWriter writer(problem, rank);
  auto repeat = [&](int64_t times, llvm::ArrayRef<Fragment> fragments) {
    for (int64_t i = 0; i < times; ++i)
      for (Fragment fragment : fragments)
        writer.add(fragment.kind, fragment.stage);
  };
  repeat(2 * (ranks - rank) - 1, {{kF, down}});
  repeat(rank, {{kF, up}, {kF, down}});
  repeat(ranks - rank, {{kF, up}, {kI, up}, {kW, up}});
  repeat(problem.microBatches - ranks,
         {{kF, down}, {kI, down}, {kW, down}, {kF, up}, {kI, up}, {kW, up}});
  repeat(rank, {{kI, down}, {kI, up}});
  repeat(ranks - rank, {{kI, down}, {kW, down}});
  return writer.finish();
}

} // namespace

std::vector<Fragment> fragmentsOf(const Problem &problem, int64_t rank) {
  std::vector<int64_t> stages = stagesOf(problem, rank);
  std::vector<Fragment> fragments;
  fragments.reserve(3 * stages.size());
  for (int64_t stage : stages)
    fragments.push_back({Kind::forward, stage});
  for (int64_t stage : llvm::reverse(stages))
    fragments.push_back({Kind::backward, stage});
  if (problem.order == Order::zeroBubble)
    for (int64_t stage : llvm::reverse(stages))
      fragments.push_back({Kind::weights, stage});
  return fragments;
}

std::vector<StageLimits> limitsOf(const Problem &problem) {
  auto stages = int64_t(problem.placement.size());
  // Deferred weight gradients use the memory that 1F1B needs on its first rank.
  int64_t ofRank = problem.warmup * (problem.numRanks() - 1) + 1;
  std::vector<StageLimits> limits(stages);
  for (auto [stage, limit] : llvm::enumerate(limits)) {
    limit.untilBackward =
        problem.order == Order::gpipe
            ? problem.microBatches
            : problem.warmup * (stages - 1 - int64_t(stage)) + 1;
    int64_t sharing = llvm::count(problem.placement, problem.placement[stage]);
    limit.untilWeights =
        std::max(limit.untilBackward, (ofRank + sharing - 1) / sharing);
  }
  return limits;
}

int64_t positionOf(const Problem &problem, const Call &call) {
  // A micro-batch takes three units: one forward and two backward.
  auto last = int64_t(problem.placement.size()) - 1;
  bool isGPipe = problem.order == Order::gpipe;
  // GPipe has no memory to save, so each stage lags a whole micro-batch.
  int64_t hop = isGPipe ? 3 : problem.warmup;
  if (call.kind == Kind::forward)
    return 3 * call.microBatch + hop * call.stage;
  int64_t turn = hop * last + (isGPipe ? 3 * problem.microBatches : 1);
  return 3 * call.microBatch + turn + 2 * hop * (last - call.stage);
}

CallOrders periodicOrders(const Problem &problem) {
  std::vector<StageLimits> limits = limitsOf(problem);
  CallOrders orders;
  for (int64_t rank : llvm::seq(problem.numRanks())) {
    std::vector<Call> calls;
    for (int64_t stage : stagesOf(problem, rank))
      for (int64_t batch : llvm::seq(problem.microBatches))
        for (Kind kind : {Kind::forward, Kind::backward})
          calls.push_back({kind, stage, batch});
    llvm::stable_sort(calls, [&](const Call &a, const Call &b) {
      return positionOf(problem, a) < positionOf(problem, b);
    });
    OrderWriter writer(problem, rank);
    for (const Call &call : calls) {
      writer.add(call.kind, call.stage);
      const StageLimits &limit = limits[call.stage];
      int64_t due =
          call.microBatch - (limit.untilWeights - limit.untilBackward);
      if (problem.order == Order::zeroBubble && call.kind == Kind::backward &&
          writer.count(Kind::weights, call.stage) <= due)
        writer.addWeights(call.stage);
    }
    orders.push_back(writer.finish());
  }
  return orders;
}

std::optional<CallOrders> publishedOrders(const Problem &problem) {
  int64_t ranks = problem.numRanks();
  auto stages = int64_t(problem.placement.size());
  bool isInterleaved = stages > ranks && stages % ranks == 0 &&
                       problem.order == Order::oneFOneB &&
                       problem.warmup == 1 && problem.microBatches % ranks == 0;
  bool isV = stages == 2 * ranks && problem.order == Order::zeroBubble &&
             problem.microBatches >= stages - 1;
  for (int64_t stage : llvm::seq(stages)) {
    int64_t rank = problem.placement[stage];
    isInterleaved &= rank == stage % ranks;
    isV &= rank == std::min(stage, stages - 1 - stage);
  }
  if (!isInterleaved && !isV)
    return std::nullopt;
  CallOrders orders;
  for (int64_t rank : llvm::seq(ranks))
    orders.push_back(isV ? zeroBubbleVOrder(problem, rank)
                         : interleavedOrder(problem, rank));
  return orders;
}

} // namespace partita::pipeline
