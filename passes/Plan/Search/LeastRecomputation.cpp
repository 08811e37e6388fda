//===- LeastRecomputation.cpp - As little as memory demands ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/LeastRecomputation.h"
#include "passes/Plan/Search/Tuning.h"
#include "passes/Recompute/Fraction.h"

using partita::recompute::Fraction;
using partita::recompute::FractionCurve;

namespace partita::planner {
namespace {

/// Returns the step with a fraction, as a multiple of that without
/// recomputation.
double stepAt(const FractionCurve &curve, double share) {
  constexpr double kForwardShare = 1.0 / 3;
  return 1 + kForwardShare * curve.replayedAt(share);
}

/// Raises a share to one that is short to write, and to the end of its price
/// class if that costs little. The blocks of a model are then all alike.
double roundedUp(const FractionCurve &curve, double share) {
  constexpr double kFinest = 1000, kCostsLittle = 1 + 2 * Tuning::kNegligible;
  size_t parts = curve.partsAt(share);
  if (parts == 0 || share >= 1)
    return share > 0 ? 1 : 0;
  const FractionCurve::Point &last = curve.points[parts - 1];
  double end = curve.bytesUpTo(last.price) / curve.bytes();
  if (stepAt(curve, end) > kCostsLittle * stepAt(curve, share))
    end = last.bytes / curve.bytes();
  // All shares up to `end` that take as many parts are the same program.
  for (double steps : {100.0, kFinest})
    if (double rounded = std::floor(end * steps) / steps;
        curve.partsAt(rounded) == curve.partsAt(end))
      return rounded;
  return std::ceil(end * kFinest) / kFinest;
}

/// Narrows down the least fraction that fits, between trials on either side.
class Bracket {
public:
  /// `excess` is the share that the knapsack expects to be missing. It is
  /// negative if there is memory to spare.
  void add(double share, double excess) {
    std::vector<Point> &side = excess > 0 ? tooLow : enough;
    side.push_back({share, excess});
    // The last point of a side is the one nearest to the other side.
    llvm::stable_sort(side, [&](const Point &a, const Point &b) {
      return excess > 0 ? a.share < b.share : a.share > b.share;
    });
  }

  /// Returns the least share that is known to fit, or else the full fraction.
  double safest() const { return enough.empty() ? 1 : enough.back().share; }

  /// Returns the least share that is expected to fit.
  double guess() const {
    if (tooLow.empty())
      return std::max(rootOf(enough), 0.0);
    // Each further miss keeps the next try further from the limit.
    double margin = Tuning::kNegligible * (std::pow(3, tooLow.size()) - 2);
    const Point &low = tooLow.back();
    double share = rootOf(tooLow);
    if (!enough.empty()) {
      const Point &high = enough.back();
      share =
          std::min(share, low.share + (high.share - low.share) * low.excess /
                                          (low.excess - high.excess));
    }
    return std::min(share + margin, safest());
  }

private:
  struct Point {
    double share = 0, excess = 0;
  };

  static double rootOf(llvm::ArrayRef<Point> side) {
    constexpr double kMostError = 4;
    const Point &last = side.back();
    double slope = 1;
    if (const Point &before = side.take_back(2).front();
        before.share != last.share)
      slope = std::clamp((before.excess - last.excess) /
                             (last.share - before.share),
                         1 / kMostError, kMostError);
    return last.share + last.excess / slope;
  }

  std::vector<Point> tooLow, enough;
};

/// Searches the fractions of the patterns of one plan.
class FractionSearch {
public:
  /// With `confirms`, each trial lowers the whole program.
  FractionSearch(const Candidate &plan, TrialTable &table, bool confirms)
      : plan(plan), own(Fraction::of(plan.setup.recompute)), table(table),
        confirms(confirms),
        brackets(std::max<size_t>(plan.pipeRanks.size(), 1)) {}

  Candidate run(double limit);

private:
  /// There is one share for each bracket.
  using Shares = std::vector<double>;

  size_t bracketOf(size_t stage) const {
    return plan.pipeRanks.empty() ? 0 : size_t(plan.stages[stage].pipeRank);
  }
  /// Returns the first stage of a bracket's ranks.
  size_t stageOf(size_t bracket) const {
    size_t stage = 0;
    while (bracketOf(stage) != bracket)
      ++stage;
    return stage;
  }
  Candidate tryShares(const Shares &shares);
  /// Moves the estimate of `plan` from its own fraction to these.
  void adjustEstimate(Candidate &made, const Shares &shares) const;
  double excessOf(const Candidate &made, size_t bracket) const;
  /// Returns the step of the busiest ranks under `to`, over that under `from`.
  double ratioOf(const Candidate &made, const Shares &from,
                 const Shares &to) const;

  const Candidate &plan;
  Fraction own;
  TrialTable &table;
  bool confirms;
  /// There is one for each pipeline rank, or one for a plan without stages.
  std::vector<Bracket> brackets;
  /// They are by stage, and known once the first trial has not ended the
  /// search.
  std::vector<FractionCurve> curves;
};

Candidate FractionSearch::tryShares(const Shares &shares) {
  Fraction fraction{own.patterns,
                    Shares(std::max<size_t>(plan.stages.size(), 1))};
  for (auto [stage, share] : llvm::enumerate(fraction.shares))
    share = shares[bracketOf(stage)];
  Candidate made = plan;
  if (fraction.values() != plan.setup.recompute) {
    setRecomputation(made, fraction.values());
    adjustEstimate(made, shares);
  }
  if (confirms)
    table.confirm(made);
  else
    table.simulate(made);
  made.fits = made.scheduledSeconds.has_value();
  return made;
}

void FractionSearch::adjustEstimate(Candidate &made,
                                    const Shares &shares) const {
  double factor = curves.empty() ? 1 : 0;
  for (auto [stage, curve] : llvm::enumerate(curves)) {
    double from = own.shareOf(stage, curves.size()),
           to = shares[bracketOf(stage)];
    factor = std::max(factor, stepAt(curve, to) / stepAt(curve, from));
    if (stage >= made.stages.size() || from == to)
      continue;
    StageLoad &load = made.stages[stage];
    double replayed = curve.replayedAt(to);
    load.backwardSeconds += (replayed - load.recomputed) * load.forwardSeconds;
    load.recomputed = replayed;
  }
  Estimate &estimate = made.estimate;
  estimate.seconds += (factor - 1) * estimate.compute;
  estimate.compute *= factor;
  for (LayerEstimate &layer : estimate.layers)
    layer.compute *= factor;
}

double FractionSearch::excessOf(const Candidate &made, size_t bracket) const {
  // A curve has the bytes of a rank with an average share of the batch.
  double bytes = 1, samples = 0, ranks = 0;
  for (auto [stage, curve] : llvm::enumerate(curves))
    if (bracketOf(stage) == bracket)
      bytes += curve.bytes() *
               double(made.stages.empty() ? 1 : made.stages[stage].inFlight);
  for (const GroupLoad &group : made.groups) {
    samples += double(group.ranks * group.samples);
    ranks += double(group.ranks);
  }
  auto excessOn = [&](const auto &load, double shareOfBatch) {
    double room = load.capacity - load.memory;
    if (made.isExtrapolated && room > 0)
      room = std::max(room - Tuning::kExtrapolationDoubt * load.capacity, 0.0);
    return -room / (bytes * shareOfBatch);
  };
  double excess = -HUGE_VAL;
  if (!made.pipeRanks.empty())
    excess = excessOn(made.pipeRanks[bracket],
                      1 / double(made.groups.front().trips));
  else
    for (const GroupLoad &group : made.groups)
      excess = std::max(
          excess,
          excessOn(group, double(std::max<int64_t>(group.microBatch, 1)) *
                              ranks / samples));
  // Something beside the arenas is too large, as the memory of a host may be.
  bool areArenasSmall = llvm::all_of(made.groups, [](const GroupLoad &group) {
    return group.memory <= group.capacity;
  });
  return !made.fits && areArenasSmall ? 1.0 / Tuning::kFractions : excess;
}

double FractionSearch::ratioOf(const Candidate &made, const Shares &from,
                               const Shares &to) const {
  double longest = 0, before = 0;
  for (size_t bracket = 0; bracket < brackets.size(); ++bracket) {
    const FractionCurve &curve = curves[stageOf(bracket)];
    double busy = made.pipeRanks.empty() ? 1 : 1 - made.pipeRanks[bracket].idle;
    before = std::max(before, busy);
    longest = std::max(longest, busy * stepAt(curve, to[bracket]) /
                                    stepAt(curve, from[bracket]));
  }
  return before > 0 ? longest / before : 1;
}

Candidate FractionSearch::run(double limit) {
  // A trial of a whole large step takes seconds, so it must promise more.
  bool isDear = confirms || (table.isLarge(plan) &&
                             &table.trialsOf(plan) == &table.whole());
  int mostTrials = isDear ? 4 : Tuning::kMostRounds;
  double worthwhile = 1 - (isDear ? Tuning::kFeature : Tuning::kSmallFeature);

  Shares shares(brackets.size()), bestShares;
  for (auto [bracket, share] : llvm::enumerate(shares))
    share =
        own.shareOf(stageOf(bracket), std::max<size_t>(plan.stages.size(), 1));
  auto findCurves = [&] {
    if (curves.empty())
      curves = table.whole().curvesOf(plan, own.patterns);
    return !curves.empty();
  };
  std::optional<Candidate> best;
  std::set<Shares> tried;
  for (int trials = 1;; ++trials) {
    tried.insert(shares);
    Candidate made = tryShares(shares);
    if (made.fits && (!best || made.seconds() < best->seconds())) {
      best = made;
      bestShares = shares;
    }
    bool isDecided = made.fits ? *llvm::max_element(shares) <= 0
                               : *llvm::min_element(shares) >= 1;
    if (isDecided || made.arenas.empty() || !findCurves())
      return best.value_or(made);

    Shares next = shares;
    for (auto [index, bracket] : llvm::enumerate(brackets)) {
      bracket.add(shares[index], excessOf(made, index));
      // The last trial must not be lost to another miss.
      next[index] =
          trials >= mostTrials && !best
              ? bracket.safest()
              : std::min(roundedUp(curves[stageOf(index)], bracket.guess()),
                         bracket.safest());
    }
    double ratio = best ? ratioOf(*best, bestShares, next) : 0;
    if (tried.count(next) ||
        (best && (trials >= mostTrials || ratio > worthwhile ||
                  ratio * best->seconds() >= limit)))
      return best.value_or(made);
    shares = std::move(next);
  }
}

} // namespace

const std::optional<Recomputing> &preferredRecomputing(const Savings &savings) {
  return savings.blocks &&
                 savings.blocks->memory <=
                     savings.everything->memory + Tuning::kWorthOfBlocks
             ? savings.blocks
             : savings.everything;
}

Recomputing atFraction(const Recomputing &all, const FractionCurve &curve,
                       double share) {
  return {Fraction{all.patterns, {share}}.values(),
          1 - share * (1 - all.memory),
          1 + curve.workAt(share) * (all.work - 1), 1 - share * (1 - all.kept)};
}

Candidate withLeastRecomputation(const Candidate &plan, TrialTable &table,
                                 double limit) {
  return FractionSearch(plan, table, /*confirms=*/false).run(limit);
}

bool confirmWinner(Candidate &plan, TrialTable &table, bool choosesFraction) {
  if (choosesFraction && plan.isExtrapolated && !plan.setup.recompute.empty() &&
      plan.setup.rowSlice == 0) {
    plan = FractionSearch(plan, table, /*confirms=*/true).run(HUGE_VAL);
    return plan.fits;
  }
  return (plan.hasRoomToSpare() && table.whole().surelyFits(plan)) ||
         table.confirm(plan);
}

} // namespace partita::planner
