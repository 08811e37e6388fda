//===- Schedule.cpp - The order of calls and transfers --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Order/Schedule.h"
#include "passes/Schedule/Order/CallOrders.h"
#include "passes/Schedule/Order/ListScheduler.h"
#include "llvm/ADT/STLExtras.h"
#include <cmath>

namespace partita::pipeline {
namespace {

/// A later candidate must take less than this share of an earlier one's time.
/// The earlier ones are more regular, and so give shorter programs.
constexpr double kClearGain = 0.98;

/// Rounds all times to multiples of one power of two. Their sums are then
/// exact, so that ties are broken alike for every micro-batch.
Problem withExactTimes(Problem problem) {
  llvm::SmallVector<double *> times;
  for (StageSeconds &stage : problem.stages)
    times.append({&stage.forward, &stage.backward, &stage.weights});
  for (Channel &channel : problem.channels)
    times.append({&channel.seconds, &channel.latency});
  double longest = 0;
  for (double *seconds : times) {
    if (!std::isfinite(*seconds) || *seconds < 0)
      *seconds = 0;
    longest = std::max(longest, *seconds);
  }
  constexpr int kBits = 24;
  int exponent = 0;
  std::frexp(longest, &exponent);
  for (double *seconds : times)
    *seconds = std::ldexp(std::round(std::ldexp(*seconds, kBits - exponent)),
                          exponent - kBits);
  return problem;
}

double totalOf(const StageSeconds &stage) {
  return stage.forward + stage.backward + stage.weights;
}

/// The published orders are made for stages of about equal times.
bool hasEvenStages(const Problem &problem) {
  auto [least, most] =
      std::minmax_element(problem.stages.begin(), problem.stages.end(),
                          [](const StageSeconds &a, const StageSeconds &b) {
                            return totalOf(a) < totalOf(b);
                          });
  return totalOf(*most) <= 1.1 * totalOf(*least);
}

/// The kinds of patience that can make a difference to a problem.
llvm::SmallVector<Patience> patiencesFor(const Problem &problem) {
  double compute = 0, transfers = 0;
  for (const StageSeconds &stage : problem.stages)
    compute += totalOf(stage);
  for (const Channel &channel : problem.channels)
    if (channel.batches != Batches::last && channel.to.kind != Kind::update)
      transfers += channel.seconds;
  constexpr double kHalf = 0.5, kAlmostAll = 0.99, kAlways = 1e9;
  llvm::SmallVector<Patience> patiences = {{kHalf, kHalf}};
  if (transfers > 0.1 * compute)
    patiences.append({{0, kHalf}, {kAlmostAll, kHalf}});
  if (llvm::is_contained(problem.hasCollectives, true))
    patiences.append({{kHalf, 0}, {kHalf, kAlways}});
  return patiences;
}

void keepIfFaster(std::optional<Schedule> &best, std::optional<Schedule> next,
                  double share) {
  if (next && (!best || next->seconds < share * best->seconds))
    best = std::move(next);
}

/// The problem with equal stages and short messages. Its calls end together on
/// neighbouring ranks, so its transfers lie where both are between calls.
Problem inLockstep(Problem problem, StageSeconds seconds) {
  problem.stages.assign(problem.stages.size(), seconds);
  for (Channel &channel : problem.channels) {
    channel.seconds = seconds.forward / 64;
    channel.latency = 0;
  }
  return problem;
}

/// The fastest schedule of given orders or, without them, of greedy ones.
std::optional<Schedule> fastestOf(const Problem &problem,
                                  const CallOrders *orders,
                                  std::vector<Blocked> *cycle = nullptr) {
  std::optional<Schedule> best;
  for (Patience patience : patiencesFor(problem)) {
    std::optional<std::vector<Entry>> order =
        listSchedule(problem, orders, patience, cycle);
    if (!order)
      return std::nullopt;
    keepIfFaster(best, project(problem, *order), /*share=*/1);
  }
  // An order is valid whatever times it was made for.
  if (orders && llvm::is_contained(problem.hasCollectives, true))
    for (StageSeconds seconds : {StageSeconds{1, 1, 1}, StageSeconds{2, 1, 1}})
      if (std::optional<std::vector<Entry>> order = listSchedule(
              inLockstep(problem, seconds), orders, {}, /*cycle=*/nullptr))
        keepIfFaster(best, project(problem, *order), kClearGain);
  return best;
}

} // namespace

int64_t Problem::numRanks() const { return *llvm::max_element(placement) + 1; }

void Problem::connect(int64_t from, int64_t to, double seconds,
                      double latency) {
  if (placement[from] == placement[to])
    return;
  channels.push_back(
      {{Kind::forward, from}, {Kind::forward, to}, seconds, latency});
  channels.push_back(
      {{Kind::backward, to}, {Kind::backward, from}, seconds, latency});
}

CallOrders Schedule::calls() const {
  CallOrders orders(actions.size());
  for (auto [order, ofRank] : llvm::zip_equal(orders, actions))
    for (const Action &action : ofRank)
      if (!action.isTransfer())
        order.push_back(action.call);
  return orders;
}

std::optional<Schedule> schedule(const Problem &given) {
  Problem problem = withExactTimes(given);
  std::optional<Schedule> best;
  if (std::optional<CallOrders> published = publishedOrders(problem))
    best = fastestOf(problem, &*published);
  if (best && problem.warmup == 1 && hasEvenStages(problem))
    return best;
  CallOrders periodic = periodicOrders(problem);
  keepIfFaster(best, fastestOf(problem, &periodic), kClearGain);
  // With one stage on each rank, the order is the one that was asked for.
  if (best && int64_t(problem.placement.size()) == problem.numRanks())
    return best;
  if (std::optional<Schedule> greedy = fastestOf(problem, nullptr)) {
    // The passes place transfers on their own, so the time must be of that.
    CallOrders calls = greedy->calls();
    keepIfFaster(best, fastestOf(problem, &calls), kClearGain);
  }
  return best;
}

std::optional<Schedule> placeTransfers(const Problem &problem,
                                       const CallOrders &orders,
                                       std::vector<Blocked> *cycle) {
  return fastestOf(withExactTimes(problem), &orders, cycle);
}

} // namespace partita::pipeline
