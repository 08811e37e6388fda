//===- Refinement.cpp - Fitting recipes by their schedules ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Refinement.h"

#include <numeric>

namespace partita::planner {

static double meanOf(llvm::ArrayRef<double> values) {
  return std::accumulate(values.begin(), values.end(), 0.0) /
         double(values.size());
}

Refinement::Refinement(StepPlanner &planner, Finalists &finalists,
                       double worthwhile, double timeFactor, bool isThorough,
                       std::vector<Candidate> known)
    : measured(std::move(known)), timeFactor(timeFactor), planner(planner),
      finalists(finalists), worthwhile(worthwhile) {
  for (StepPlanner::Recipe &recipe : planner.recipes(isThorough)) {
    Family &family = families.emplace_back(Family{std::move(recipe)});
    family.corrections.usable = 1;
    family.isAwake = planner.getOptions().recompute ||
                     family.recipe.recompute.patterns.empty();
  }
}

const Candidate *Refinement::best() const {
  auto least =
      llvm::min_element(measured, [&](const Candidate &a, const Candidate &b) {
        return a.score(worthwhile) < b.score(worthwhile);
      });
  return least == measured.end() ? nullptr : &*least;
}

void Refinement::estimate(Family &family) {
  // Until a family has schedules of its own, it borrows from its relatives.
  constexpr double kFirstGuess = 0.7, kOptimism = 0.85;
  const StepPlanner::Recipe &recipe = family.recipe;
  Corrections &corrections = family.corrections;
  double ratio = HUGE_VAL;
  const Family *timed = family.isTimed ? &family : nullptr;
  for (const Family &other : families) {
    if (other.recipe.recompute.patterns == recipe.recompute.patterns)
      ratio = std::min(ratio, other.memoryRatio);
    if (!timed && other.isTimed && other.recipe.footprint == recipe.footprint)
      timed = &other;
  }
  corrections.memoryFactor =
      std::isinf(ratio) ? kFirstGuess : kOptimism * ratio;
  if (!timed)
    corrections.timeFactors.assign(recipe.footprint->kindOfRank.size(),
                                   timeFactor);
  else if (timed != &family)
    corrections.timeFactors = timed->corrections.timeFactors;

  Allocations made = planner.follow(recipe, corrections);
  family.next = std::move(made.list.front());
  family.age = trials;
  if (made.isShortOfMemory)
    for (Family &other : families)
      other.isAwake |= other.recipe.footprint == recipe.footprint &&
                       other.recipe.zero == recipe.zero;
}

Refinement::Family *
Refinement::pick(llvm::function_ref<double(const Family &)> key) {
  // Trials mostly make estimates worse, so only the best one is brought up to
  // date, until it stays the best.
  while (true) {
    Family *least = nullptr;
    for (Family &family : families) {
      if (!family.isAwake || family.isDone)
        continue;
      if (family.age < 0 || (family.age < trials && !family.next.fits))
        estimate(family);
      if (key(family) < (least ? key(*least) : HUGE_VAL))
        least = &family;
    }
    if (!least || least->age == trials)
      return least;
    estimate(*least);
  }
}

double Refinement::scoreOf(const Family &family, double seconds) const {
  Candidate like;
  like.isDataParallel = family.recipe.name == "data parallel";
  like.setup.zero = family.recipe.zero;
  like.scheduledSeconds = seconds;
  return like.score(worthwhile);
}

double Refinement::estimatedScoreOf(const Family &family) const {
  return family.next.fits ? scoreOf(family, family.next.seconds) : HUGE_VAL;
}

Candidate Refinement::candidateOf(const Family &family) const {
  // Reports and the search for stages compare estimates without corrections.
  Allocated plain = family.next;
  double factor = meanOf(family.corrections.timeFactors), busiest = 0;
  for (Allocated::Rank &rank : plain.ranks) {
    busiest = std::max(busiest, rank.busySeconds);
    rank.busySeconds /= factor;
  }
  plain.seconds += busiest / factor - busiest;
  return planner.candidateOf(family.recipe, plain);
}

void Refinement::learn(Family &family, const Candidate &scheduled) {
  Corrections &corrections = family.corrections;
  double largestRatio = 0;
  for (auto [rank, arena, host] :
       llvm::zip(family.next.ranks, scheduled.arenas, scheduled.hostArenas)) {
    double bytes = std::max(arena + host - rank.state.total(), 0.0);
    // A device overflows only when all that can move has moved.
    if (double saved = host - rank.offloadable.state.total();
        !scheduled.fits && scheduled.host.fits() && arena > rank.memory &&
        host > 0)
      corrections.resident = std::clamp(1 - saved / std::max(bytes, 1.0),
                                        corrections.resident, 1.0);
    corrections.addArena(rank.transient, bytes);
    largestRatio =
        std::max(largestRatio, bytes / std::max(rank.transient.total(), 1.0));
    corrections.isLockstep |=
        rank.trips != family.next.ranks.front().trips &&
        finalists.trialsOf(scheduled).isInLockstep(scheduled);
  }
  family.memoryRatio = std::min(family.memoryRatio, largestRatio);
  if (!scheduled.fits) {
    hasOverflowed = true;
    if (!leanest || leanest->arenas.empty() ||
        scheduled.fullness() < leanest->fullness()) {
      leanest = scheduled;
      memoryFactor = largestRatio;
    }
    return;
  }

  constexpr double kMostChange = 3;
  std::vector<double> &factors = corrections.timeFactors;
  for (auto [factor, rank, share] :
       llvm::zip(factors, family.next.ranks, scheduled.utilisation))
    if (rank.busySeconds > 0 && share > 0)
      factor *= std::clamp(share * scheduled.seconds() / rank.busySeconds,
                           1 / kMostChange, kMostChange);
  family.isTimed = true;
  measured.push_back(scheduled);
  if (best()->score(worthwhile) >= scheduled.score(worthwhile))
    timeFactor = meanOf(factors);
}

bool Refinement::tryNext(Family &family) {
  constexpr int kMostRounds = 6;
  Candidate made = candidateOf(family);
  bool isKnown = finalists.trialsOf(made).knows(made);
  finalists.simulate(&made);
  ++trials;
  // A family that proposes a known plan again has converged.
  family.isDone =
      (isKnown && family.rounds > 0) || ++family.rounds == kMostRounds;
  if (made.arenas.empty()) {
    // The options conflict with these splits, or the compiler has a bug.
    if (!refused && finalists.trialsOf(made).isRefused(made))
      refused = made;
    for (Family &other : families)
      other.isDone |= other.recipe.footprint == family.recipe.footprint;
  } else if (made.fits && !made.scheduledSeconds) {
    lacksDevices = true;
    leanest = made;
    families.clear();
  } else {
    learn(family, made);
  }
  return !isKnown;
}

void Refinement::findOneThatFits() {
  // After so many trials of fast plans, the leanest ones get as many.
  constexpr int kMostTrials = 8;
  for (int left = kMostTrials; measured.empty() && left > 0;) {
    Family *family =
        pick([&](const Family &each) { return estimatedScoreOf(each); });
    if (!family)
      break;
    left -= tryNext(*family);
  }

  // The cost of state is exact, so a plan is hopeless if the state and a small
  // share of its estimated temporaries are too much.
  // The estimate does not know what row slices save.
  constexpr double kLeastShare = 0.2, kSlicedShare = 0.05;
  for (Family &family : families)
    family.isAwake |= measured.empty();
  for (int left = kMostTrials; measured.empty() && left > 0;) {
    Family *family =
        pick([](const Family &each) { return each.next.fullness; });
    if (!family)
      break;
    const Allocated::Rank &rank = family->next.ranks[family->next.fullest];
    double share = family->next.setup.rowSlice > 0 ? kSlicedShare : kLeastShare;
    double least = rank.state.total() + share * rank.transient.total() -
                   rank.offloadable.total();
    if (least * family->next.fullness <= rank.memory) {
      left -= tryNext(*family);
      continue;
    }
    family->isDone = true;
    if (!leanest)
      leanest = candidateOf(*family);
  }
}

void Refinement::improve(double limit, int64_t budget) {
  // Computation is estimated closely once it has been corrected, whereas the
  // schedule may hide much of the communication that the estimate exposes.
  constexpr double kLuck = 0.95, kTimedLuck = 0.98, kHidden = 0.6;
  while (budget > 0) {
    Family *family =
        pick([&](const Family &each) { return estimatedScoreOf(each); });
    if (!family)
      return;
    if (const Candidate *plan = best())
      limit = std::min(limit, plan->score(worthwhile));
    const Allocated &next = family->next;
    double least =
        std::max(next.seconds - kHidden * (next.exposed + next.reshards),
                 std::min(next.gradients, next.seconds));
    if (scoreOf(*family, (family->isTimed ? kTimedLuck : kLuck) * least) >=
        limit)
      family->isDone = true;
    else
      budget -= tryNext(*family);
  }
}

} // namespace partita::planner
