//===- ShortTrials.cpp - Simulates a large step by smaller ones -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/ShortTrials.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Plan/Search/Log.h"
#include "passes/Plan/Search/RepeatedBlocks.h"
#include "passes/Recompute/Fraction.h"
#include "llvm/ADT/StringExtras.h"
#include <climits>
#include <set>

using namespace mlir;

namespace partita::planner {

std::unique_ptr<ShortTrials> ShortTrials::create(ModuleOp trained,
                                                 const SearchOptions &options,
                                                 const Lowering &lowering,
                                                 const cost::Machine &machine) {
  auto namesBlocks = [](StringRef pattern) {
    return llvm::any_of(pattern, llvm::isDigit) || pattern.contains('?');
  };
  if (options.hasRules() || !options.ties ||
      llvm::any_of(options.recompute, namesBlocks))
    return nullptr;
  auto stepOf = [](ModuleOp module) {
    return module.lookupSymbol<func::FuncOp>("step");
  };
  auto sizeOf = [&](ModuleOp module) {
    return int64_t(stepOf(module).front().getOperations().size());
  };
  RepeatedBlocks repeated(stepOf(trained));
  std::unique_ptr<ShortTrials> made(new ShortTrials(machine));
  made->blocks = repeated.count();
  for (Step &step : made->steps) {
    if (step.blocks >= repeated.count() ||
        !(step.module = repeated.keep(step.blocks)))
      return nullptr;
    step.trials = std::make_unique<Trials>(*step.module, options, lowering,
                                           machine, /*isShortened=*/true);
    made->operations += sizeOf(*step.module);
  }
  return 2 * made->operations <= sizeOf(trained) ? std::move(made) : nullptr;
}

double ShortTrials::extend(double few, double more) const {
  double times = double(blocks - steps.back().blocks) /
                 double(steps.back().blocks - steps.front().blocks);
  return more + times * std::max(more - few, 0.0);
}

double ShortTrials::extendArena(const Outcome &few, const Outcome &more,
                                size_t rank) const {
  const auto &ofFew = few.liveBytes[few.classOfRank[rank]];
  double peak = 0, extended = 0;
  for (const auto &[place, live] : more.liveBytes[more.classOfRank[rank]]) {
    peak = std::max(peak, live.all);
    // The two steps fill their buckets differently, and more blocks keep no
    // more of them in flight.
    if (auto other = ofFew.find(place); other != ofFew.end())
      extended =
          std::max(extended, extend(other->second.all - other->second.inBuckets,
                                    live.all - live.inBuckets) +
                                 live.inBuckets);
  }
  // An arena also has gaps, which may grow with the blocks.
  double gaps = more.arenas[rank] - peak;
  return std::max(extended + gaps, extend(few.arenas[rank], more.arenas[rank]));
}

std::optional<Outcome>
ShortTrials::extrapolate(const std::array<Candidate, 2> &plans) {
  const auto &few = steps.front().trials->outcomeOf(plans.front()),
             &more = steps.back().trials->outcomeOf(plans.back());
  if (!few || !more)
    return std::nullopt;
  Outcome made;
  made.hostArenas = more->hostArenas;
  made.excess = more->excess;
  made.outside = more->outside;
  std::map<std::pair<size_t, size_t>, double> ofClasses;
  for (size_t rank = 0; rank < more->arenas.size(); ++rank) {
    auto [arena, isNew] = ofClasses.try_emplace(
        {few->classOfRank[rank], more->classOfRank[rank]});
    if (isNew)
      arena->second = extendArena(*few, *more, rank);
    made.arenas.push_back(arena->second);
  }
  if (!few->seconds || !more->seconds)
    return made;
  double seconds = extend(*few->seconds, *more->seconds);
  made.seconds = seconds;
  for (auto [a, b] : llvm::zip(few->utilisation, more->utilisation))
    made.utilisation.push_back(extend(a * *few->seconds, b * *more->seconds) /
                               seconds);
  return made;
}

/// Returns the figures that lie a share `t` of the way from `low` to `high`.
static Outcome between(const Outcome &low, const Outcome &high, double t) {
  auto mix = [&](double a, double b) { return a + t * (b - a); };
  Outcome made = high;
  for (auto [bytes, other] : llvm::zip(made.arenas, low.arenas))
    bytes = mix(other, bytes);
  if (!low.seconds || !high.seconds)
    return made;
  made.seconds = mix(*low.seconds, *high.seconds);
  for (auto [share, other] : llvm::zip(made.utilisation, low.utilisation))
    share = mix(other, share);
  return made;
}

std::optional<Outcome> ShortTrials::interpolate(const Candidate &candidate) {
  auto fraction = recompute::Fraction::of(candidate.setup.recompute);
  std::array<recompute::FractionCurve, 2> curves;
  std::set<int> prices = {INT_MAX};
  for (auto [step, curve] : llvm::zip(steps, curves)) {
    std::vector found = step.trials->curvesOf(candidate, fraction.patterns);
    if (found.empty() || found.front().points.empty())
      return std::nullopt;
    curve = std::move(found.front());
    for (const recompute::FractionCurve::Point &point : curve.points)
      prices.insert(point.price);
  }
  // All blocks are alike at the end of a price class.
  auto bytesUpTo = [&](int price) {
    return extend(curves[0].bytesUpTo(price), curves[1].bytesUpTo(price));
  };
  double wanted = fraction.shares.front() * bytesUpTo(INT_MAX);
  int low = INT_MIN, high = INT_MAX;
  for (int price : prices) {
    high = price;
    if (bytesUpTo(price) >= wanted)
      break;
    low = price;
  }
  double t = (wanted - bytesUpTo(low)) /
             std::max(bytesUpTo(high) - bytesUpTo(low), 1.0);

  std::array lowers = {candidate, candidate}, highers = lowers;
  for (auto [step, curve, lower, higher] :
       llvm::zip(steps, curves, lowers, highers)) {
    for (auto [end, price] :
         {std::pair(&lower, low), std::pair(&higher, high)}) {
      fraction.shares = {curve.bytesUpTo(price) / curve.bytes()};
      setRecomputation(*end, fraction.values());
    }
    step.trials->simulate({&lower, &higher});
  }
  std::optional<Outcome> from = extrapolate(lowers), to = extrapolate(highers);
  return from && to ? std::optional(between(*from, *to, t)) : std::nullopt;
}

bool ShortTrials::simulate(Candidate &plan) {
  int known = trials().simulated();
  std::optional<Outcome> made;
  bool isPartial = recompute::Fraction::of(plan.setup.recompute).isPartial();
  if (isPartial) {
    made = interpolate(plan);
  } else {
    std::array copies = {plan, plan};
    for (auto [step, copy] : llvm::zip(steps, copies))
      step.trials->simulate(&copy);
    made = extrapolate(copies);
  }
  if (!made)
    return false;
  made->fits = true;
  for (auto [bytes, excess, device] :
       llvm::zip(made->arenas, made->excess,
                 cost::devicesOfRanks(plan.numRanks(), plan.setup.devices)))
    made->fits &=
        bytes + excess <=
        machine.groups[cost::placeOf(machine, device).group].kind.memory;
  if (!made->fits) {
    made->seconds.reset();
    made->utilisation.clear();
  }
  made->describe(plan, machine);
  plan.isExtrapolated = true;
  if (trials().simulated() > known || isPartial)
    LLVM_DEBUG(llvm::dbgs() << "trial " << figuresOf(plan) << '\n');
  return true;
}

} // namespace partita::planner
