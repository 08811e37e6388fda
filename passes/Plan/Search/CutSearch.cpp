//===- CutSearch.cpp - Where a chain of layers is cut ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// CutSearch.h has the objective and an example. The dynamic program comes
// first, then the scores and the local search. `findCuts`, at the end, chooses
// among the methods.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/CutSearch.h"
#include "passes/Plan/Search/Tuning.h"
#include <cmath>

namespace partita::planner {

/// Figures that differ by less than this share count as equal, so that rounding
/// errors decide nothing.
constexpr double kRounding = 1e-9;

/// Returns the seconds that a stage or pipeline rank adds to the latency: one
/// micro-batch's computation and messages, and the exchange of the gradients of
/// tied weights.
static double latencyOf(const RankLoad &load) {
  return load.compute + load.link + load.tiedExchange;
}

/// Returns the bottleneck in seconds if the pipeline rank `rank` is the
/// slowest.
static double bottleneckOf(const RankLoads &loads, int64_t rank,
                           const RankLoad &load) {
  return double(loads.shape.microBatches - 1) * loads.periodOf(rank, load) +
         load.update;
}

//===----------------------------------------------------------------------===//
// The dynamic program
//===----------------------------------------------------------------------===//

namespace {

struct StagePrice {
  double latency = 0;
  /// This is infinite if the stage does not fit.
  double bottleneck = 0;
  /// A lower bound of `bottleneck` that does not fall when the stage grows.
  double leastBottleneck = 0;
};

/// Minimizes the sum of the stages' latencies plus their largest bottleneck. A
/// sum and a maximum do not combine into one cost per prefix of the chain, so
/// the program keeps the Pareto front of both for each prefix.
///
/// Only stages whose bottleneck is below a cap are tried, which leaves each cut
/// a narrow range. The cap begins just above a lower bound, and is raised until
/// it cannot exclude the optimum.
class CutProgram {
public:
  using Pricer = llvm::function_ref<StagePrice(int stage, int begin, int end)>;

  CutProgram(int layers, int stages, Pricer priceOf)
      : layers(layers), stages(stages), priceOf(priceOf) {}

  /// Returns the best cuts, or an empty list if all have an infinite cost.
  /// `leastLatency` must be a lower bound of the total latency.
  Boundaries solve(double leastLatency) const {
    constexpr double kFirstSlack = 1.03, kLastSlack = 16;
    if (!mayCover(kLargestCap))
      return {};
    double floor = lowerBound(), cap = 0;
    std::optional<Solution> found;
    for (double slack = kFirstSlack; !found && cap < kLargestCap;
         slack *= slack) {
      cap = slack < kLastSlack ? slack * floor : kLargestCap;
      found = solveBetween(floor, cap);
    }
    if (!found)
      return {};
    // Cuts with a bottleneck above the cap may still win by a lower latency,
    // but only if that bottleneck is below `useful`.
    if (double useful = found->cost - leastLatency; useful > cap)
      if (std::optional<Solution> wider =
              solveBetween(found->leastBottleneck, useful))
        return wider->cuts;
    return found->cuts;
  }

private:
  static constexpr double kSmallestCap = 1e-15, kLargestCap = 1e15;

  /// One way to divide the first layers of the chain into the first stages.
  struct Prefix {
    double latency = 0, bottleneck = 0;
    /// Where its last stage begins, and the index of the prefix that ends
    /// there.
    int begin = 0, previous = 0;
  };
  struct Solution {
    Boundaries cuts;
    double cost = 0;
    /// No cuts have a smaller bottleneck than this.
    double leastBottleneck = 0;
  };

  /// Returns the most layers, up to `most`, for which `isAllowed` holds.
  static int longest(int most, llvm::function_ref<bool(int)> isAllowed) {
    int least = 0;
    while (least < most)
      if (int middle = (least + most + 1) / 2; isAllowed(middle))
        least = middle;
      else
        most = middle - 1;
    return least;
  }

  /// Returns the latest possible position of each cut, which it has if all
  /// stages before it are as long as the cap allows.
  Boundaries latestCuts(double cap) const {
    Boundaries cuts = {0};
    for (int stage = 0; stage < stages; ++stage) {
      int begin = cuts.back(), room = layers - (stages - 1 - stage) - begin;
      cuts.push_back(
          begin + longest(room, [&](int length) {
            return priceOf(stage, begin, begin + length).leastBottleneck <= cap;
          }));
    }
    return cuts;
  }

  /// Returns the earliest possible position of each cut, which it has if all
  /// stages after it are as long as the cap allows.
  Boundaries earliestCuts(double cap) const {
    Boundaries cuts(stages + 1, layers);
    for (int stage = stages - 1; stage >= 0; --stage) {
      int end = cuts[stage + 1];
      cuts[stage] =
          end - longest(end - stage, [&](int length) {
            return priceOf(stage, end - length, end).leastBottleneck <= cap;
          });
    }
    return cuts;
  }

  /// If this is false, no cuts have a bottleneck within `cap`.
  bool mayCover(double cap) const { return latestCuts(cap).back() == layers; }

  /// Returns a lower bound of the bottleneck, by bisection of its logarithm.
  double lowerBound() const {
    double low = kSmallestCap, high = kLargestCap;
    while (high > 1.01 * low) {
      double middle = std::sqrt(low * high);
      (mayCover(middle) ? high : low) = middle;
    }
    return low;
  }

  /// Keeps the prefixes that no other beats in both figures, by increasing
  /// bottleneck.
  static void keepParetoFront(std::vector<Prefix> &prefixes) {
    llvm::stable_sort(prefixes, [](const Prefix &a, const Prefix &b) {
      return std::tie(a.bottleneck, a.latency) <
             std::tie(b.bottleneck, b.latency);
    });
    std::vector<Prefix> front;
    for (const Prefix &prefix : prefixes)
      if (front.empty() ||
          prefix.latency < (1 - kRounding) * front.back().latency)
        front.push_back(prefix);
    prefixes = std::move(front);
  }

  /// Returns the best cuts with a bottleneck up to `cap`. `floor` is a lower
  /// bound of the final bottleneck. Smaller bottlenecks of prefixes are rounded
  /// up to it, which keeps the Pareto fronts small.
  std::optional<Solution> solveBetween(double floor, double cap) const {
    Boundaries earliest = earliestCuts(cap), latest = latestCuts(cap);
    // The prefixes are indexed by their number of stages, and by their end.
    std::vector<std::vector<std::vector<Prefix>>> fronts(
        stages + 1, std::vector<std::vector<Prefix>>(layers + 1));
    fronts[0][0] = {{0, floor}};
    for (int stage = 0; stage < stages; ++stage)
      for (int end = earliest[stage + 1]; end <= latest[stage + 1]; ++end) {
        std::vector<Prefix> &front = fronts[stage + 1][end];
        for (int begin = std::min(end - 1, latest[stage]);
             begin >= earliest[stage]; --begin) {
          if (fronts[stage][begin].empty())
            continue;
          StagePrice price = priceOf(stage, begin, end);
          if (price.leastBottleneck > cap)
            break;
          if (!(price.bottleneck <= cap))
            continue;
          for (auto [i, prefix] : llvm::enumerate(fronts[stage][begin]))
            front.push_back({prefix.latency + price.latency,
                             std::max(prefix.bottleneck, price.bottleneck),
                             begin, int(i)});
        }
        keepParetoFront(front);
      }
    const std::vector<Prefix> &complete = fronts[stages][layers];
    if (complete.empty())
      return std::nullopt;
    const Prefix *best =
        &*llvm::min_element(complete, [](const Prefix &a, const Prefix &b) {
          return a.latency + a.bottleneck < b.latency + b.bottleneck;
        });
    Solution solution{Boundaries(stages + 1, layers),
                      best->latency + best->bottleneck,
                      complete.front().bottleneck};
    for (int stage = stages - 1; stage >= 0; --stage) {
      solution.cuts[stage] = best->begin;
      best = &fronts[stage][best->begin][best->previous];
    }
    return solution;
  }

  int layers, stages;
  Pricer priceOf;
};

} // namespace

/// Runs the dynamic program, as if each stage had a pipeline rank of its own.
/// Stages that share a pipeline rank get equal shares of its time and memory.
/// If no cuts fit, it finds the least memory that the fullest stage can have,
/// and returns the fastest cuts that need no more.
static Boundaries cutIndependentStages(const RankLoads &loads) {
  int layers = loads.shape.costs->chain.size(), stages = int(loads.numStages());
  double allowedFullness = 1;
  auto byTime = [&](int stage, int begin, int end) {
    int64_t rank = (*loads.shape.placement)[stage];
    auto sharers = double(loads.numStagesOf(rank));
    RankLoad load = loads.loadOfStage(stage, begin, end);
    double limit = allowedFullness * loads.limitOfStage(stage);
    // The lower bound leaves out the mailboxes, the buffers of messages: a
    // longer stage may end at a smaller tensor, and then needs less for them.
    return StagePrice{latencyOf(load),
                      load.memory > limit
                          ? HUGE_VAL
                          : sharers * bottleneckOf(loads, rank, load),
                      load.memory - load.mailboxes > limit
                          ? HUGE_VAL
                          : sharers * double(loads.shape.microBatches - 1) *
                                loads.leastComputeOf(rank, begin, end)};
  };
  auto byMemory = [&](int stage, int begin, int end) {
    RankLoad load = loads.loadOfStage(stage, begin, end);
    double limit = loads.limitOfStage(stage);
    // A stage that fits may need less memory as it grows, by recomputing more.
    // So only its weights and other persistent state are a lower bound.
    return StagePrice{0, load.memory / limit,
                      (load.memory <= limit ? load.persistent
                                            : load.memory - load.mailboxes) /
                          limit};
  };
  double leastLatency = 0;
  for (int layer = 0; layer < layers; ++layer) {
    double fastest = HUGE_VAL;
    for (int64_t rank = 0; rank < loads.numRanks(); ++rank)
      fastest = std::min(fastest, loads.leastComputeOf(rank, layer, layer + 1));
    leastLatency += fastest;
  }
  Boundaries cuts = CutProgram(layers, stages, byTime).solve(leastLatency);
  if (cuts.empty()) {
    cuts = CutProgram(layers, stages, byMemory).solve(/*leastLatency=*/0);
    for (int stage = 0; stage + 1 < int(cuts.size()); ++stage)
      allowedFullness = std::max(
          allowedFullness,
          (1 + kRounding) *
              byMemory(stage, cuts[stage], cuts[stage + 1]).bottleneck);
    if (Boundaries faster =
            CutProgram(layers, stages, byTime).solve(leastLatency);
        !faster.empty())
      cuts = std::move(faster);
  }
  // The list is still empty only if the prices are not finite. The layers are
  // then divided evenly.
  for (int stage = int(cuts.size()); stage <= stages; ++stage)
    cuts.push_back(stage * layers / stages);
  return cuts;
}

//===----------------------------------------------------------------------===//
// Several stages on a pipeline rank
//===----------------------------------------------------------------------===//

bool CutScore::isBetterThan(const CutScore &other) const {
  if (fits() != other.fits())
    return fits();
  if (!fits() && fullness != other.fullness)
    return fullness < other.fullness;
  return seconds < (1 - kRounding) * other.seconds;
}

static std::vector<RankLoad> loadsUnder(const RankLoads &loads,
                                        const Boundaries &cuts) {
  std::vector<RankLoad> ranks(loads.numRanks());
  for (auto [rank, load] : llvm::enumerate(ranks))
    load = loads.loadOf(int64_t(rank), cuts);
  return ranks;
}

static CutScore exactScoreOf(const RankLoads &loads,
                             llvm::ArrayRef<RankLoad> ranks) {
  CutScore score;
  double bottleneck = 0;
  for (auto [rank, load] : llvm::enumerate(ranks)) {
    score.fullness =
        std::max(score.fullness, load.memory / loads.limitOf(int64_t(rank)));
    score.seconds += latencyOf(load);
    bottleneck = std::max(bottleneck, bottleneckOf(loads, int64_t(rank), load));
  }
  score.seconds += bottleneck;
  return score;
}

/// Like the exact score, but with norms in place of the maxima of memory and of
/// the bottleneck. So it falls when any one of several equally slow or equally
/// full pipeline ranks is relieved, which the exact score does not.
static CutScore smoothScoreOf(const RankLoads &loads,
                              llvm::ArrayRef<RankLoad> ranks) {
  auto square = [](double x) { return x * x; };
  double excess = 0, latency = 0, powers = 0;
  for (auto [rank, load] : llvm::enumerate(ranks)) {
    excess +=
        square(std::max(load.memory / loads.limitOf(int64_t(rank)) - 1, 0.0));
    latency += latencyOf(load);
    powers += square(square(square(bottleneckOf(loads, int64_t(rank), load))));
  }
  return {1 + std::sqrt(excess), latency + std::pow(powers, 1.0 / 8)};
}

CutScore scoreOf(const RankLoads &loads, const Boundaries &cuts) {
  return exactScoreOf(loads, loadsUnder(loads, cuts));
}

void shiftCuts(const StepChain &chain, Boundaries &cuts, CutJudge accepts) {
  constexpr int kLongestRun = 32;
  // The next cut with small messages may be a whole block away.
  int reach = std::clamp(chain.longestBlock(), 4, 24);
  int stages = int(cuts.size()) - 1;
  auto tryShift = [&](int first, int last, int layers) {
    if (cuts[first] + layers <= cuts[first - 1] ||
        cuts[last] + layers >= cuts[last + 1])
      return false;
    auto shift = [&](int by) {
      for (int cut = first; cut <= last; ++cut)
        cuts[cut] += by;
    };
    shift(layers);
    if (accepts(cuts, first, last))
      return true;
    shift(-layers);
    return false;
  };
  for (bool hasMoved = true; std::exchange(hasMoved, false);)
    for (int length = 1; length < std::min(stages, kLongestRun); ++length)
      for (int first = 1; first + length <= stages; ++first)
        for (int distance = 1; distance <= reach; ++distance)
          for (int layers : {distance, -distance})
            while (tryShift(first, first + length - 1, layers))
              hasMoved = true;
}

/// Shifts `cuts` for as long as the score that `judge` computes improves and
/// the budget lasts, and returns the result.
static Boundaries descend(const RankLoads &loads, Boundaries cuts,
                          decltype(exactScoreOf) &judge) {
  int64_t budget = Tuning::kMostPricedStages;
  std::vector<RankLoad> current = loadsUnder(loads, cuts), moved;
  CutScore best = judge(loads, current);
  // Different moves produce the same stages, so loads are cached by the
  // pipeline rank and the bounds of its stages.
  std::unordered_map<Numbers, RankLoad, NumbersHash> known;
  std::vector<llvm::SmallVector<int, 2>> stagesOf(current.size());
  for (auto [stage, rank] : llvm::enumerate(*loads.shape.placement))
    stagesOf[rank].push_back(int(stage));
  auto loadOf = [&](int64_t rank, const Boundaries &tried) -> const RankLoad & {
    Numbers key = {int(rank)};
    for (int stage : stagesOf[rank])
      key.append({tried[stage], tried[stage + 1]});
    auto [it, isNew] = known.try_emplace(std::move(key));
    if (isNew)
      it->second = loads.loadOf(rank, tried);
    return it->second;
  };
  shiftCuts(loads.shape.costs->chain, cuts,
            [&](const Boundaries &tried, int first, int last) {
              if ((budget -= last - first + 2) < 0)
                return false;
              moved = current;
              for (int stage = first - 1; stage <= last; ++stage) {
                int64_t rank = (*loads.shape.placement)[stage];
                moved[rank] = loadOf(rank, tried);
              }
              CutScore score = judge(loads, moved);
              if (!score.isBetterThan(best))
                return false;
              best = score;
              current.swap(moved);
              return true;
            });
  return cuts;
}

/// Returns the best of all ways to cut, or none if there are too many.
static Boundaries tryAllCuts(const RankLoads &loads) {
  int layers = loads.shape.costs->chain.size(), stages = int(loads.numStages());
  double ways = 1;
  for (int i = 1; i < stages; ++i)
    ways *= double(layers - i) / i;
  if (ways > Tuning::kMostWaysToCut)
    return {};
  Boundaries cuts(stages + 1, layers);
  std::iota(cuts.begin(), cuts.end() - 1, 0);
  Boundaries best = cuts;
  CutScore bestScore = scoreOf(loads, cuts);
  while (true) {
    int stage = stages - 1;
    while (stage > 0 && cuts[stage] == layers - (stages - stage))
      --stage;
    if (stage == 0)
      return best;
    std::iota(cuts.begin() + stage, cuts.end() - 1, cuts[stage] + 1);
    if (CutScore score = scoreOf(loads, cuts); score.isBetterThan(bestScore)) {
      best = cuts;
      bestScore = score;
    }
  }
}

Boundaries findCuts(const RankLoads &loads) {
  if (loads.numStages() == loads.numRanks())
    return cutIndependentStages(loads);
  if (Boundaries best = tryAllCuts(loads); !best.empty())
    return best;
  // The smooth score gets the search across the plateaus of the exact one. It
  // can also lead to worse cuts, and then the search is repeated without it.
  Boundaries start = cutIndependentStages(loads);
  Boundaries found =
      descend(loads, descend(loads, start, smoothScoreOf), exactScoreOf);
  return scoreOf(loads, start).isBetterThan(scoreOf(loads, found))
             ? descend(loads, start, exactScoreOf)
             : found;
}

} // namespace partita::planner
