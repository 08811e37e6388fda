//===- PipelineScheduleTest.cpp - Orders and transfers --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Order/CallOrders.h"
#include "passes/Schedule/Order/Folding.h"
#include "llvm/ADT/STLExtras.h"
#include "gtest/gtest.h"
#include <map>
#include <random>
#include <set>

using namespace partita::pipeline;

namespace {

using Numbers = std::vector<int64_t>;
using Reals = std::vector<double>;

const Numbers kLinear = {0, 1, 2, 3}, kEndsTogether = {0, 1, 2, 3, 0},
              kInterleaved = {0, 1, 2, 3, 0, 1, 2, 3},
              kV = {0, 1, 2, 3, 3, 2, 1, 0};

/// A chain of stages, whose seconds repeat `totals` and fall into equal thirds.
Problem chainOf(const Numbers &placement, const Reals &totals, Order order,
                int64_t warmup, int64_t microBatches, double seconds = 0,
                double latency = 0) {
  Problem problem;
  problem.placement = placement;
  problem.order = order;
  problem.warmup = warmup;
  problem.microBatches = microBatches;
  for (size_t stage = 0; stage < placement.size(); ++stage) {
    double third = totals[stage % totals.size()] / 3;
    problem.stages.push_back({third, third, third});
    if (stage > 0)
      problem.connect(int64_t(stage) - 1, int64_t(stage), seconds, latency);
  }
  return problem;
}

/// The most activations that a rank holds at once, if one micro-batch of stage
/// s takes `sizes[s]`.
double peakActivations(const Problem &problem, llvm::ArrayRef<Call> calls,
                       llvm::ArrayRef<double> sizes) {
  Kind frees =
      problem.order == Order::zeroBubble ? Kind::weights : Kind::backward;
  double held = 0, peak = 0;
  for (const Call &call : calls) {
    held += sizes[call.stage] *
            ((call.kind == Kind::forward) - (call.kind == frees));
    peak = std::max(peak, held);
  }
  return peak;
}

double stepOf(const Problem &problem) {
  return schedule(problem).value().seconds;
}

// Four ranks, eight micro-batches and F = I = W = 2 on each rank. The bubbles
// are those of the READMEs of DualPipe and of zero-bubble-pipeline-parallelism.
TEST(PipelineSchedule, GivesTheKnownStepsAndMemory) {
  struct Case {
    Numbers placement;
    Order order;
    int64_t warmup;
    double step;
    Reals memory;
    double stepWithLatency;
  };
  const Case cases[] = {
      {kLinear, Order::gpipe, 1, 66, {8, 8, 8, 8}, 72},
      {kLinear, Order::oneFOneB, 1, 66, {4, 3, 2, 1}, 82},
      {kLinear, Order::oneFOneB, 2, 66, {7, 5, 3, 1}, 72},
      {kInterleaved, Order::oneFOneB, 1, 57, {5.5, 4.5, 3.5, 2.5}, 71},
      {kLinear, Order::zeroBubble, 1, 54, {4, 4, 4, 4}, 66},
      // The next test has the published order's 65.
      {kV, Order::zeroBubble, 1, 51, {4, 4, 4, 4}, 66}};
  for (const Case &each : cases) {
    SCOPED_TRACE(&each - cases);
    double chunk = 4.0 / double(each.placement.size());
    Problem problem =
        chainOf(each.placement, {6 * chunk}, each.order, each.warmup, 8);
    Schedule found = schedule(problem).value();
    EXPECT_EQ(found.seconds, each.step);
    EXPECT_EQ(found.bubbles, Reals(4, each.step - 48));
    Reals memory, sizes(each.placement.size(), chunk);
    for (const std::vector<Call> &calls : found.calls())
      memory.push_back(peakActivations(problem, calls, sizes));
    EXPECT_EQ(memory, each.memory);
    for (Channel &channel : problem.channels)
      channel.latency = 1;
    EXPECT_EQ(stepOf(problem), each.stepWithLatency);
  }
}

// Our ZB-V has the last weights calls behind all backward calls. As published,
// rank 0 has that of the last stage directly behind its backward call.
TEST(PipelineSchedule, SimulatesZeroBubbleVAsPublished) {
  Problem problem = chainOf(kV, {3}, Order::zeroBubble, 1, 8, 0, 1);
  CallOrders orders = publishedOrders(problem).value();
  auto lastCall = [&](Kind kind) {
    return llvm::find_if(orders[0], [&](const Call &call) {
      return call.kind == kind && call.stage == 7 && call.microBatch == 7;
    });
  };
  auto weights = lastCall(Kind::weights);
  std::rotate(lastCall(Kind::backward) + 1, weights, weights + 1);
  EXPECT_EQ(placeTransfers(problem, orders).value().seconds, 65);
}

TEST(PipelineSchedule, DependsOnWhereTheSlowStageIs) {
  auto step = [](const Reals &totals, Order order) {
    return stepOf(chainOf({0, 1, 2}, totals, order, 1, 4));
  };
  EXPECT_EQ(step({6, 3, 3}, Order::oneFOneB), 26);
  EXPECT_EQ(step({3, 6, 3}, Order::oneFOneB), 28);
  EXPECT_EQ(step({3, 3, 6}, Order::oneFOneB), 30);
  EXPECT_EQ(step({6, 3, 3}, Order::gpipe), 30);
}

// A middle rank sends two messages for each micro-batch, and receives two.
TEST(PipelineSchedule, UsesBothDirectionsOfASlowPort) {
  for (double seconds : {3.2, 6.0}) {
    double least = 2 * 64 * seconds;
    for (const Problem &problem :
         {chainOf(kLinear, {3, 3.1, 2.9}, Order::oneFOneB, 2, 64, seconds),
          chainOf(kLinear, {3, 3.1, 2.9}, Order::gpipe, 1, 64, seconds),
          chainOf(kEndsTogether, {0.03, 3, 3.1, 2.9, 3}, Order::oneFOneB, 2, 64,
                  seconds)}) {
      EXPECT_GE(stepOf(problem), least);
      EXPECT_LE(stepOf(problem), 1.15 * least);
    }
  }
}

TEST(PipelineSchedule, LosesNothingToAStageThatIsOnlyAnEmbedding) {
  for (Order order : {Order::gpipe, Order::oneFOneB})
    EXPECT_LE(
        stepOf(chainOf(kEndsTogether, {0.03, 3, 3, 3, 2.97}, order, 1, 32)),
        1.03 * stepOf(chainOf(kLinear, {3}, order, 1, 32)));
}

TEST(PipelineSchedule, DoesNotOverlapTransfersWithCollectives) {
  Problem problem = chainOf({0, 1}, {3}, Order::oneFOneB, 2, 16, 0.5);
  double overlapped = stepOf(problem);
  problem.hasCollectives = {true, true};
  Schedule found = schedule(problem).value();
  EXPECT_GT(found.seconds, overlapped);
  for (const std::vector<Action> &actions : found.actions)
    for (size_t i = 1; i < actions.size(); ++i)
      EXPECT_GE(actions[i].begin, actions[i - 1].end);
}

// The ideal step is (m + (p - 1) / v) (F + B). Ranks that drift apart by a
// little would each wait for most of a call of the other.
TEST(PipelineSchedule, KeepsRanksWithCollectivesInStep) {
  Numbers placement = kInterleaved;
  llvm::append_range(placement, kLinear);
  Problem problem = chainOf(placement, {45}, Order::oneFOneB, 1, 28, 0.3);
  problem.stages.assign(12, {15.75, 14.625, 14.625});
  problem.hasCollectives.assign(4, true);
  EXPECT_LE(stepOf(problem), 1.05 * 29 * 135);
}

TEST(PipelineSchedule, NamesTheCallsThatWaitForEachOther) {
  Problem problem = chainOf({0, 1}, {3}, Order::oneFOneB, 1, 2);
  constexpr Kind kF = Kind::forward, kB = Kind::backward;
  CallOrders orders = {{{kF, 0, 0}, {kB, 0, 0}, {kF, 0, 1}, {kB, 0, 1}},
                       {{kF, 1, 0}, {kF, 1, 1}, {kB, 1, 0}, {kB, 1, 1}}};
  std::vector<Blocked> cycle;
  EXPECT_FALSE(placeTransfers(problem, orders, &cycle));
  ASSERT_EQ(cycle.size(), 2U);
  EXPECT_EQ(cycle[0].call.kind, kB);
  EXPECT_EQ(cycle[1].call.microBatch, 1);
}

size_t linesOf(const Problem &problem) {
  Schedule found = schedule(problem).value();
  size_t lines = 0;
  for (const std::vector<Action> &actions : found.actions)
    for (const Stretch &stretch : fold(actions, problem.microBatches))
      lines += stretch.size;
  return lines;
}

TEST(PipelineSchedule, TextDoesNotGrowWithTheMicroBatches) {
  for (const Numbers &placement : {kLinear, kEndsTogether, kInterleaved, kV})
    for (Order order : {Order::gpipe, Order::oneFOneB, Order::zeroBubble})
      EXPECT_EQ(linesOf(chainOf(placement, {3}, order, 1, 512, 0.125)),
                linesOf(chainOf(placement, {3}, order, 1, 128, 0.125)))
          << placement.size() << " stages, order " << int(order);
}

//===----------------------------------------------------------------------===//
// Random problems
//===----------------------------------------------------------------------===//

using Random = std::mt19937;

int64_t below(Random &random, int64_t limit) {
  return int64_t(random() % uint64_t(limit));
}

/// Any placement, with skip connections, empty stages and a tied weight.
Problem randomProblem(Random &random) {
  Problem problem;
  int64_t ranks = 2 + below(random, 4), stages = ranks + below(random, 6);
  for (int64_t stage = 0; stage < stages; ++stage)
    problem.placement.push_back(stage < ranks ? stage : below(random, ranks));
  if (below(random, 2))
    for (int64_t stage = 1; stage < stages; ++stage)
      std::swap(problem.placement[stage],
                problem.placement[below(random, stage + 1)]);
  problem.order = Order(below(random, 3));
  problem.warmup = 1 + below(random, 3);
  problem.microBatches = 1 + below(random, 14);
  auto seconds = [&] { return 0.37 * double(below(random, 6)); };
  for (int64_t stage = 0; stage < stages; ++stage) {
    problem.stages.push_back({seconds(), seconds(), seconds()});
    for (int64_t from = 0; from < stage; ++from)
      if (below(random, 8) < (from + 1 == stage ? 7 : 1))
        problem.connect(from, stage, seconds(), seconds() / 8);
  }
  for (int64_t rank = 0; rank < ranks; ++rank)
    problem.hasCollectives.push_back(below(random, 3) == 0);
  if (problem.placement.front() != problem.placement.back()) {
    Kind kind =
        problem.order == Order::zeroBubble ? Kind::weights : Kind::backward;
    problem.channels.push_back(
        {{kind, stages - 1}, {kind, 0}, seconds(), 0, Batches::last});
    problem.channels.push_back(
        {{kind, 0}, {Kind::update, stages - 1}, seconds(), 0, Batches::last});
  }
  return problem;
}

bool carries(const Problem &problem, const Channel &channel, int64_t batch) {
  return channel.batches == Batches::all || batch == problem.microBatches - 1;
}

/// Runs a schedule under the harshest rules: a rank does one action at a time,
/// and a message needs both of its ranks to stand at their transfers.
class BlockingRun {
public:
  BlockingRun(const Problem &problem, const Schedule &found)
      : problem(problem), actions(found.actions), places(actions.size()) {}

  void expectToEnd() {
    for (bool hasMoved = true; hasMoved;) {
      size_t before = delivered.size();
      hasMoved = false;
      for (size_t rank = 0; rank < actions.size(); ++rank)
        for (; current(rank) && tryToRun(*current(rank)); ++places[rank])
          hasMoved = true;
      hasMoved |= delivered.size() > before;
    }
    for (size_t rank = 0; rank < actions.size(); ++rank) {
      EXPECT_FALSE(current(rank)) << "rank " << rank << " hangs";
      for (Fragment fragment : fragmentsOf(problem, int64_t(rank)))
        EXPECT_EQ(countOf(fragment), problem.microBatches);
    }
    for (auto [i, channel] : llvm::enumerate(problem.channels))
      for (int64_t batch = 0; batch < problem.microBatches; ++batch)
        EXPECT_EQ(delivered.count({i, batch}) > 0,
                  carries(problem, channel, batch));
  }

private:
  const Action *current(size_t rank) const {
    return places[rank] < actions[rank].size() ? &actions[rank][places[rank]]
                                               : nullptr;
  }
  int64_t &countOf(Fragment fragment) {
    return counts[{fragment.kind, fragment.stage}];
  }

  bool standsAt(Fragment end, const Message &message) const {
    const Action *action = current(problem.placement[end.stage]);
    return action && llvm::any_of(action->messages, [&](const Message &each) {
             return each.channel == message.channel &&
                    each.microBatch == message.microBatch;
           });
  }

  bool tryToRun(const Action &action) {
    if (!action.isTransfer()) {
      run(action.call);
      return true;
    }
    bool isComplete = true;
    for (const Message &message : action.messages) {
      const Channel &channel = problem.channels[message.channel];
      std::pair<size_t, int64_t> key(message.channel, message.microBatch);
      if (standsAt(channel.from, message) && standsAt(channel.to, message)) {
        EXPECT_GT(countOf(channel.from), message.microBatch);
        delivered.insert(key);
      }
      isComplete &= delivered.count(key) > 0;
    }
    return isComplete;
  }

  void run(const Call &call) {
    for (auto [i, channel] : llvm::enumerate(problem.channels))
      if (channel.to.kind == call.kind && channel.to.stage == call.stage &&
          carries(problem, channel, call.microBatch)) {
        EXPECT_TRUE(delivered.count({i, call.microBatch}));
      }
    for (Fragment before :
         fragmentsOf(problem, problem.placement[call.stage])) {
      if (before.kind == call.kind && before.stage == call.stage)
        break;
      bool mayFollow = call.kind == Kind::weights &&
                       before.kind == Kind::backward &&
                       before.stage < call.stage &&
                       call.microBatch < problem.microBatches - 1;
      EXPECT_TRUE(mayFollow || countOf(before) > call.microBatch);
    }
    EXPECT_EQ(countOf({call.kind, call.stage})++, call.microBatch);
  }

  const Problem &problem;
  const std::vector<std::vector<Action>> &actions;
  std::vector<size_t> places;
  std::map<std::pair<Kind, int64_t>, int64_t> counts;
  std::set<std::pair<size_t, int64_t>> delivered;
};

/// Each trip of a loop must be the first one on micro-batches that are later by
/// the calls of one fragment, or without calls by the messages of one channel.
void expectExactLoops(llvm::ArrayRef<Action> actions, int64_t microBatches) {
  size_t next = 0;
  for (const Stretch &stretch : fold(actions, microBatches)) {
    ASSERT_EQ(stretch.begin, next);
    next += stretch.size * stretch.trips;
    std::set<int64_t> strides;
    for (size_t i = stretch.begin + stretch.size; i < next; ++i) {
      const Action &a = actions[i - stretch.size], &b = actions[i];
      ASSERT_EQ(a.messages.size(), b.messages.size());
      for (auto [first, second] : llvm::zip(a.messages, b.messages)) {
        EXPECT_EQ(first.channel, second.channel);
        strides.insert(second.microBatch - first.microBatch);
      }
      if (a.isTransfer())
        continue;
      EXPECT_TRUE(a.call.kind == b.call.kind && a.call.stage == b.call.stage);
      EXPECT_LT(b.call.microBatch, microBatches - 1);
      strides.insert(b.call.microBatch - a.call.microBatch);
    }
    EXPECT_LE(strides.size(), 1U);
  }
  EXPECT_EQ(next, actions.size());
}

TEST(PipelineSchedule, NeverDeadlocksAndKeepsItsLimits) {
  for (unsigned seed = 0; seed < 300 && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    Problem problem = randomProblem(random);
    std::optional<Schedule> found = schedule(problem);
    ASSERT_TRUE(found);
    BlockingRun(problem, *found).expectToEnd();
    for (const std::vector<Action> &actions : found->actions)
      expectExactLoops(actions, problem.microBatches);
    if (publishedOrders(problem))
      continue;
    for (auto [live, limit] : llvm::zip(found->mostLive, limitsOf(problem)))
      EXPECT_LE(live, problem.order == Order::zeroBubble ? limit.untilWeights
                                                         : limit.untilBackward);
  }
}

TEST(PipelineSchedule, PublishedOrdersRunAtEverySize) {
  for (int64_t ranks = 2; ranks <= 5; ++ranks)
    for (int64_t batches = 1; batches <= 3 * ranks; ++batches) {
      Numbers v, interleaved;
      for (int64_t stage = 0; stage < 3 * ranks; ++stage)
        interleaved.push_back(stage % ranks);
      for (int64_t stage = 0; stage < 2 * ranks; ++stage)
        v.push_back(std::min(stage, 2 * ranks - 1 - stage));
      for (const Problem &problem :
           {chainOf(v, {3}, Order::zeroBubble, 1, batches, 0.5),
            chainOf(interleaved, {3}, Order::oneFOneB, 1, batches, 0.5)})
        BlockingRun(problem, schedule(problem).value()).expectToEnd();
    }
}

// Any interleaving of whole micro-batches is an order that a user may write.
TEST(PipelineSchedule, PlacesTransfersForAnyOrderThatCanRun) {
  for (unsigned seed = 0; seed < 200 && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    Problem problem = randomProblem(random), whole = problem;
    whole.placement.assign(problem.placement.size(), 0);
    std::vector<Fragment> chain = fragmentsOf(whole, 0);
    Numbers counts(chain.size());
    CallOrders orders(problem.numRanks());
    while (counts.back() < problem.microBatches) {
      int64_t i = below(random, int64_t(chain.size()));
      if (counts[i] < (i > 0 ? counts[i - 1] : problem.microBatches))
        orders[problem.placement[chain[i].stage]].push_back(
            {chain[i].kind, chain[i].stage, counts[i]++});
    }
    std::optional<Schedule> found = placeTransfers(problem, orders);
    ASSERT_TRUE(found);
    BlockingRun(problem, *found).expectToEnd();
  }
}

} // namespace
