//===- Queue.cpp - Decides which plan gets the next trial -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Queue.h has the terms and an example. Here Ranking orders and prices the
// offers, Queue::choose picks the next one, and Queue::run is the main loop.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Queue.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Plan/Search/Bounds.h"
#include "passes/Plan/Search/Log.h"
#include "passes/Plan/Search/Neighbours.h"
#include <cmath>
#include <queue>

namespace partita::planner {

double excessOf(double memory, double state, double capacity) {
  return state < capacity ? (memory - state) / (capacity - state) : HUGE_VAL;
}

namespace {

/// Stands for sources that have not been listed yet.
class UnlistedPart final : public Source {
public:
  UnlistedPart(const DeviceSet &devices, PlanKinds kinds,
               std::function<void()> list)
      : Source(devices, kinds), list(std::move(list)) {}

  bool isCurrent() const override { return !list; }
  void update() override { std::exchange(list, nullptr)(); }
  Candidate candidate() const override { llvm_unreachable("it has no offer"); }
  Candidate tryNext(double) override { llvm_unreachable("it has no offer"); }

private:
  std::function<void()> list;
};

/// These are the orders in which the queue may take offers.
enum class Order {
  /// Plain plans come first, and then the others by their expected score.
  fastest,
  /// The plan that needs the least memory comes first.
  leanest,
  /// Only plans that seem to fit count, and plain ones like any other.
  byEstimate,
};

} // namespace

/// Ranks and prices offers by what the trials so far have shown.
class Queue::Ranking {
public:
  Ranking(const Queue &queue, const Query &query, Order order)
      : order(order), toBeat(query.rival), hasRival(!std::isinf(query.rival)),
        leastPrice(order == Order::byEstimate ? 0
                                              : queue.table.priceOf({}, 1)) {
    auto ratioOf = [](const Candidate &plan) {
      return plan.seconds() / std::max(plan.estimate.seconds, 1e-15);
    };
    for (const Candidate &row : queue.table.rows)
      if (row.scheduledSeconds) {
        double &ratio =
            ratios.try_emplace(row.likeness, HUGE_VAL).first->second;
        ratio = std::min(ratio, ratioOf(row));
      }
    if (const Candidate *best = queue.bestOf(query)) {
      // `worthwhile` is the surcharge on plans other than data parallelism: the
      // share of a step that they must save to be preferred.
      bestScore = best->score(queue.found.worthwhile);
      toBeat = std::min(toBeat, *bestScore);
      hope *= std::min(1.0, ratioOf(*best));
      horizon = std::max(query.horizon, toBeat / Tuning::kRoughGain);
    }
  }

  /// Returns the key by which sources are sorted, the least first. Its first
  /// member is false for sources that go first. Its second is infinite for a
  /// source that has no plan of interest.
  std::pair<bool, double> keyOf(const Source &source) const {
    double expected = expectedScoreOf(source), excess = excessOf(source);
    if (expected >= horizon || source.devices.leastSeconds >= toBeat ||
        (order == Order::byEstimate && (excess > 1 || source.refinedScore)))
      return {true, HUGE_VAL};
    return {!goesFirst(source), order == Order::leanest ? excess : expected};
  }

  /// Returns the factor on the base price of a source's trial. Queue.h has the
  /// formula and its exceptions.
  double premiumOf(const Source &source) const {
    // Plain plans are free, and so are the neighbours of the best plan, so that
    // it is always fully refined.
    if (goesFirst(source) || order == Order::byEstimate ||
        (source.refinedScore && source.refinedScore == bestScore))
      return 0;
    if (std::isinf(toBeat))
      return overflowPenaltyOf(source);
    double ratio = expectedScoreOf(source) / toBeat * (1 + Tuning::kFeature);
    // Against a rival, a plan that is expected to win gets a discount. Such a
    // query has a small budget, which must not run out before a clear gain.
    return std::pow(hasRival ? ratio : std::max(ratio, 1.0), Tuning::kLongShot);
  }

  double priceOf(const Source &source) const {
    return premiumOf(source) *
           std::max(source.isCurrent() ? source.offer.price : 0, leastPrice);
  }

  /// Returns the offer's score, corrected by the trials of similar plans, and
  /// raised if the plan seems not to fit.
  double expectedScoreOf(const Source &source) const {
    if (!source.isCurrent())
      return hope * source.leastScore * overflowPenaltyOf(source);
    const Offer &offer = source.offer;
    double ratio = 1;
    if (offer.likeness) {
      auto known = ratios.find(*offer.likeness);
      ratio = known == ratios.end() ? hope : known->second;
    }
    return ratio * offer.score * overflowPenaltyOf(source);
  }

  const Order order;
  /// The lower of the best score so far and the rival's. It is infinite if
  /// there is neither.
  double toBeat;

private:
  static double excessOf(const Source &source) {
    return source.isCurrent() ? source.offer.excess : source.leastExcess;
  }
  /// Returns 1 if the plan seems to fit, and more the larger its excess is.
  static double overflowPenaltyOf(const Source &source) {
    return std::pow(std::max(excessOf(source), 1.0), Tuning::kOverflowPenalty);
  }
  bool goesFirst(const Source &source) const {
    return order == Order::fastest && source.isPlain &&
           excessOf(source) <= Tuning::kMemoryDoubt;
  }

  bool hasRival;
  std::optional<double> bestScore;
  /// An offer that is expected to score this or more is of no interest.
  double horizon = HUGE_VAL;
  /// The lowest base price of any trial. A source that has not estimated its
  /// next plan yet is assumed to have this one.
  double leastPrice;
  /// For each likeness, the least ratio of trial to estimate so far. `hope` is
  /// the ratio that is assumed if no similar plan has had a trial.
  std::map<size_t, double> ratios;
  double hope = Tuning::kHopeForTime;
};

Queue::Queue(const FoundPlan &found, const SearchOptions &options,
             TrialTable &table)
    : found(found), options(options), table(table),
      speeds(speedsOfGroups(*found.graph, *found.machine)) {
  table.rows.clear();
}

DeviceSet &Queue::addDevices(PlannerOptions given) {
  const cost::Machine &machine = *found.machine;
  DeviceSet &set =
      sets.emplace_back(DeviceSet{numDeviceSets(), std::move(given)});
  const PlannerOptions &own = set.options;
  std::vector<int64_t> devices =
      cost::devicesOfRanks(own.ranks, own.constraints.devices);
  double speed = 0;
  for (int64_t device : devices)
    speed += speeds[cost::placeOf(machine, device).group];
  set.idealSeconds = double(std::max<int64_t>(found.graph->batch, 1)) / speed;
  set.leastSeconds =
      lowerBoundOf(*found.graph,
                   RankCosts(*found.graph,
                             cost::selectDevices(machine, devices), own.ranks));
  return set;
}

void Queue::addLater(const DeviceSet &devices, PlanKinds kinds,
                     double leastScore, bool isPlain,
                     std::function<void()> list) {
  Source &part = add<UnlistedPart>(devices, kinds, std::move(list));
  part.leastScore = leastScore;
  part.isPlain = isPlain;
}

Source *Queue::choose(const Query &query, const Ranking &ranking,
                      double &budget) {
  // If keys are equal, the older source wins, since it is the simpler one.
  using KeyAndSource = std::pair<std::pair<bool, double>, size_t>;
  std::priority_queue<KeyAndSource, std::vector<KeyAndSource>, std::greater<>>
      heap;
  auto push = [&](size_t index) {
    const Source &source = *sources[index];
    if (!query.has(source.devices.number, source.kinds))
      return;
    if (auto key = ranking.keyOf(source); !std::isinf(key.second))
      heap.emplace(key, index);
  };
  for (size_t pushed = 0;;) {
    while (pushed < sources.size())
      push(pushed++);
    if (heap.empty())
      return nullptr;
    auto [key, index] = heap.top();
    heap.pop();
    Source &source = *sources[index];
    // The update of one source may have updated another.
    if (ranking.keyOf(source) != key) {
      push(index);
      continue;
    }
    if (ranking.priceOf(source) > std::max(budget, 0.0))
      continue;
    if (source.isCurrent())
      return &source;
    // Estimates are charged only once there is a serious score to beat. Before
    // that, the budget is needed for trials that may find a good plan that
    // fits.
    bool isCharged =
        Tuning::kHopeless * ranking.expectedScoreOf(source) > ranking.toBeat;
    double before = table.spent;
    source.update();
    if (isCharged)
      budget -= table.spent - before;
    push(index);
  }
}

const Candidate *Queue::run(const Query &query, double share) {
  // `--finalists N` scales the budget by N / 8. The trials before the first
  // plan that fits are paid from `untilOneFits`, which it does not scale.
  double budget = share * Tuning::kBudget * options.finalists /
                  SearchOptions::kUsualFinalists,
         untilOneFits = share * Tuning::kBudget;
  bool hasTriedLeanest = false;
  for (int turn = 0; !table.whole().foundBug(); ++turn) {
    // Until a plan fits, turns alternate between the fastest offer and the one
    // that needs the least memory.
    bool isAnyKnown = !std::isinf(query.rival) || bestOf(query);
    double &left = isAnyKnown ? budget : untilOneFits;
    bool wantsLeanest = !isAnyKnown && turn % 2 == 1;
    Ranking ranking(*this, query,
                    wantsLeanest ? Order::leanest : Order::fastest);
    // The leanest plan gets one trial whatever the budget, so that estimates
    // alone never decide that nothing fits.
    bool isOwed = wantsLeanest && !std::exchange(hasTriedLeanest, true);
    double unlimited = HUGE_VAL;
    Source *source = choose(query, ranking, isOwed ? unlimited : left);
    if (!source && (isAnyKnown || hasTriedLeanest))
      break;
    if (!source)
      continue;
    double premium = isOwed ? 1 : ranking.premiumOf(*source),
           before = table.spent;
    LLVM_DEBUG(llvm::dbgs()
               << "next is expected to score "
               << stepText(ranking.expectedScoreOf(*source)) << ", with "
               << int64_t(left) << " of the budget left\n");
    Candidate tried = source->tryNext(ranking.toBeat);
    source->isPlain &= !tried.hasPassed();
    // The trial is charged unless its plan fits and beats the best score by 1%.
    // That is kFeature, the surcharge for one feature such as recomputation.
    if (!tried.hasPassed() ||
        (1 + Tuning::kFeature) * tried.score(found.worthwhile) > ranking.toBeat)
      left -= premium * (table.spent - before);
    // Neighbours refine a plan, which is not needed just to beat a rival.
    if (tried.scheduledSeconds && !source->refinedScore &&
        std::isinf(query.rival))
      addNeighbours(*this, tried);
  }
  return bestOf(query);
}

const Candidate *Queue::bestOf(const Query &query) const {
  std::map<int, const Candidate *> ofSets;
  for (const TrialTable::Row &row : table.rows) {
    if (!row.counts() || !query.has(row.deviceSet, kindsOf(row.kind)))
      continue;
    const Candidate *&best = ofSets[row.deviceSet];
    if (!best || row.score(found.worthwhile) < best->score(found.worthwhile))
      best = &row;
  }
  // Device sets are compared by seconds and not by score. Otherwise, adding a
  // device could make a slower plan with fewer surcharges win.
  const Candidate *fastest = nullptr;
  for (const Candidate *best : llvm::make_second_range(ofSets))
    if (!fastest || best->seconds() < fastest->seconds())
      fastest = best;
  return fastest;
}

std::optional<Candidate> Queue::bestEstimateOf(const Query &query) {
  Ranking ranking(*this, query, Order::byEstimate);
  double unlimited = HUGE_VAL;
  if (Source *source = choose(query, ranking, unlimited))
    return source->candidate();
  return std::nullopt;
}

std::optional<Candidate> Queue::leanestOf(const Query &query) {
  std::optional<Candidate> leanest;
  auto consider = [&](const Candidate &plan) {
    if (!leanest || plan.fullness() < leanest->fullness())
      leanest = plan;
  };
  for (const Candidate &row : table.rows)
    if (!row.arenas.empty() && query.has(row.deviceSet, kindsOf(row.kind)))
      consider(row);
  if (leanest)
    return leanest;
  const Source *closest = nullptr;
  // An update may add sources.
  for (size_t i = 0; i < sources.size();
       ++i) { // NOLINT(modernize-loop-convert)
    Source &source = *sources[i];
    if (!query.has(source.devices.number, source.kinds))
      continue;
    while (!source.isCurrent())
      source.update();
    if (!std::isinf(source.offer.score) &&
        (!closest || source.offer.fullness < closest->offer.fullness))
      closest = &source;
  }
  return closest ? std::optional(closest->candidate()) : std::nullopt;
}

const Candidate *Queue::refusedOf(const Query &query) const {
  for (const Candidate &row : table.rows)
    if (row.isRefused && query.has(row.deviceSet, kindsOf(row.kind)))
      return &row;
  return nullptr;
}

} // namespace partita::planner
