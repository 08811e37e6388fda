//===- Finalists.cpp - Compares the best plans by their schedules ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Finalists.h"
#include <numeric>

using namespace mlir;

namespace partita::planner {
namespace {

/// Operations of all finalists together: a count and not a time, so that the
/// same question has the same answer.
constexpr int64_t kMostOperations = 12000;
/// What the estimate of transient memory may be off by, either way.
constexpr double kDoubt = 3;

/// Whether a plan fits if the estimate of its transient memory is off by
/// `factor`.
bool fitsWith(const Candidate &candidate, double factor) {
  return llvm::all_of(candidate.groups, [&](const GroupLoad &group) {
    return group.persistent + factor * (group.memory - group.persistent) <=
           group.capacity;
  });
}

/// The plan with the size of buckets that suits it: larger ones share latency,
/// smaller ones leave earlier.
Candidate withBestBuckets(Candidate best, Trials &trials) {
  constexpr double kWorthwhile = 0.995;
  constexpr int64_t kStep = 4, kLeast = 16 << 10, kMost = 256 << 20;
  int64_t size = best.estimate.bucketBytes;
  // Mostly one step in each direction is all that is asked for: both at once.
  Candidate smaller = best, larger = best;
  smaller.bucketBytes = std::max(size / kStep, kLeast);
  larger.bucketBytes = std::min(size * kStep, kMost);
  trials.simulate({&smaller, &larger});
  auto tryBytes = [&](int64_t bytes) {
    Candidate other = best;
    other.bucketBytes = bytes;
    trials.simulate(&other);
    if (!other.scheduledSeconds ||
        *other.scheduledSeconds > kWorthwhile * *best.scheduledSeconds)
      return false;
    best = std::move(other);
    if (!best.isAllocated)
      best.estimate = best.grid->estimate(best.choice, bytes);
    return true;
  };
  if (best.bucketBytes)
    tryBytes(0);
  bool isSmaller = false;
  for (int64_t bytes = size / kStep; bytes >= kLeast && tryBytes(bytes);
       bytes /= kStep)
    isSmaller = true;
  for (int64_t bytes = size * kStep;
       !isSmaller && bytes <= kMost && tryBytes(bytes); bytes *= kStep)
    ;
  return best;
}

} // namespace

double busySecondsOf(const Candidate &plan) {
  double busy = 0, ranks = 0;
  for (const GroupLoad &group : plan.groups) {
    busy += double(group.ranks) * (1 - group.idle);
    ranks += double(group.ranks);
  }
  return ranks > 0 ? plan.seconds() * busy / ranks : plan.estimate.compute;
}

/// How many plans like this one fit the budget, if the step has so many
/// operations.
static int64_t plansWithin(const Candidate &candidate, int64_t operations) {
  // Each rank class has its own copy of the step, and of the micro-step.
  if (candidate.isAllocated)
    operations *=
        (candidate.stages.empty() ? int64_t(candidate.groups.size()) : 1) *
        (candidate.setup.microBatch.empty() ? 1 : 2);
  return kMostOperations / std::max<int64_t>(operations, 1);
}

int64_t Finalists::budgetFor(const Candidate &candidate) const {
  return std::min<int64_t>(options.finalists,
                           plansWithin(candidate, found.graph->numOperations));
}

bool Finalists::isShortened(const Candidate &candidate) {
  if (!isShortening || plansWithin(candidate, found.graph->numOperations) > 1)
    return false;
  if (shorten)
    shortened = std::exchange(shorten, nullptr)();
  return shortened != nullptr;
}

Trials &Finalists::trialsOf(const Candidate &candidate) {
  return !trials.knows(candidate) && isShortened(candidate)
             ? shortened->trials()
             : trials;
}

int64_t Finalists::affordable(const Candidate &candidate) {
  if (!isShortened(candidate))
    return budgetFor(candidate);
  return std::min<int64_t>(
      options.finalists,
      std::max<int64_t>(plansWithin(candidate, shortened->numOperations()), 2));
}

void Finalists::simulate(ArrayRef<Candidate *> candidates) {
  std::vector<Candidate *> whole, large;
  for (Candidate *each : candidates)
    (&trialsOf(*each) == &trials ? whole : large).push_back(each);
  if (!large.empty())
    llvm::append_range(whole, shortened->simulate(large));
  if (!whole.empty())
    trials.simulate(whole);
}

bool Finalists::confirm(Candidate &candidate) {
  if (candidate.isExtrapolated && !fitsWith(candidate, kDoubt))
    trials.simulate(&candidate);
  return candidate.fits;
}

void Finalists::compare(PlanResult &result) {
  int64_t budget = affordable(result.chosen);
  std::vector<Candidate *> finalists = {&result.chosen};
  auto add = [&](Candidate &candidate) {
    if (candidate.fits && int64_t(finalists.size()) < budget)
      finalists.push_back(&candidate);
  };
  llvm::for_each(result.baselines, add);
  // Estimates are not so wrong that a plan this much slower could win.
  constexpr double kHopeless = 1.5;
  for (Candidate &other : result.others)
    if (other.estimate.seconds <= kHopeless * result.chosen.estimate.seconds)
      add(other);
  // Reports compare them with the winner.
  for (Candidate &other : result.allocations)
    if (other.fits && budget > 1)
      finalists.push_back(&other);
  simulate(finalists);
  // Beyond the budget: what costs nothing, and data parallelism if the choice
  // has turned out to be slower than its estimate.
  for (Candidate &baseline : result.baselines)
    if (baseline.isAllocated && baseline.fits &&
        (trialsOf(baseline).knows(baseline) ||
         (&baseline == result.dataParallel() &&
          baseline.estimate.seconds < result.chosen.seconds())))
      simulate(finalists.emplace_back(&baseline));

  auto secondsOf = [](const Candidate *candidate) {
    return candidate->scheduledSeconds.value_or(HUGE_VAL);
  };
  Candidate best = **llvm::min_element(
      finalists, [&](auto *a, auto *b) { return secondsOf(a) < secondsOf(b); });
  if (trials.foundBug() || !best.scheduledSeconds)
    return;
  if (budgetFor(result.chosen) > 1 && !best.isExtrapolated &&
      options.bucketBytes == 0 && options.planFile.empty())
    best = withBestBuckets(best, trials);
  if (const Candidate *simple = result.dataParallel();
      simple && secondsOf(simple) <= best.seconds() * (1 + found.worthwhile) &&
      llvm::none_of(result.allocations, [&](const Candidate &other) {
        return secondsOf(&other) < secondsOf(simple);
      }))
    best = *simple;
  result.chosen = std::move(best);
}

/// Makes the estimate of a simulated plan agree with its schedule.
void Finalists::learn(const Candidate &estimated, Corrections &corrections) {
  if (trialsOf(estimated).isRefused(estimated))
    return corrections.refused.push_back(
        {estimated.grid.get(), estimated.choice});
  corrections.areMeasured = true;
  Candidate scheduled = estimated;
  simulate(&scheduled);
  constexpr double kLeast = 0.25;
  double factor = kLeast;
  for (auto [before, after] : llvm::zip(estimated.groups, scheduled.groups)) {
    factor =
        std::max(factor, (after.memory - before.persistent) /
                             std::max(before.memory - before.persistent, 1.0));
    corrections.isLockstep |= before.trips != estimated.groups.front().trips &&
                              trialsOf(estimated).isInLockstep(estimated);
  }
  corrections.transient[!estimated.setup.recompute.empty()] *= factor;

  if (!scheduled.scheduledSeconds)
    return;
  std::vector<double> pace;
  for (auto [before, after] : llvm::zip(estimated.groups, scheduled.groups)) {
    if (before.idle >= 1 || after.idle >= 1)
      return;
    pace.insert(pace.end(), size_t(before.ranks),
                (1 - after.idle) / (1 - before.idle));
  }
  for (auto [own, earlier] : llvm::zip(pace, corrections.pace))
    own *= earlier;
  double sum = std::accumulate(pace.begin(), pace.end(), 0.0);
  for (double &own : pace)
    own *= double(pace.size()) / sum;
  corrections.pace = std::move(pace);
}

FailureOr<PlanResult> Finalists::select(StepPlanner &planner,
                                        bool saysWhatFits) {
  constexpr int kRounds = 6;
  // The share of the step that another round must promise.
  constexpr double kWorthwhile = 0.97;
  Corrections corrections;
  std::optional<PlanResult> best;
  std::optional<Candidate> refused;
  PlanResult result;
  for (int round = 0; round < kRounds; ++round) {
    result = planner.plan(corrections);
    Candidate first = result.chosen;
    // One correction is worth a try unless lowering takes long.
    if (best && (!first.fits || trialsOf(first).knows(first) ||
                 ((round > 1 || budgetFor(first) < 2) &&
                  first.estimate.seconds >
                      kWorthwhile * best->chosen.estimate.seconds)))
      break;
    bool isGuess = !first.isAllocated && !planner.knowsMemory();
    if (!isGuess && !fitsWith(first, round == 0 ? 1 / kDoubt : 1))
      break;
    if (budgetFor(first) < 2 && round == 0 && !result.isShortOfMemory &&
        (isGuess ||
         (first.fits && fitsWith(first, kDoubt) && !isShortened(first))))
      return result;
    compare(result);
    if (trials.foundBug())
      return failure();
    if (result.chosen.scheduledSeconds &&
        (!best || result.chosen.seconds() < best->chosen.seconds()))
      best = result;
    if (trialsOf(first).isRefused(first) && !refused)
      refused = first;
    // A balanced plan stands unless memory has decided for it.
    const Candidate *simple = result.dataParallel();
    if (!first.isAllocated &&
        (refused || (best && (isGuess || !simple || simple->fits))))
      break;
    // Or servers have no devices, which the pipeline reports.
    if (!best && !refused && (isGuess || result.chosen.fits)) {
      result.chosen = first;
      return result;
    }
    learn(first, corrections);
  }
  if (best) {
    if (best->chosen.groups.empty()) {
      planner.describeBalanced(best->chosen);
      simulate(&best->chosen);
    }
    return std::move(*best);
  }
  if (refused) {
    trials.reportRefusal(*refused);
    return failure();
  }
  // What was learned from other splits need not hold for the closest ones.
  if (corrections.areMeasured &&
      !trialsOf(result.chosen).knows(result.chosen) &&
      fitsWith(result.chosen, 1 / kDoubt)) {
    simulate(&result.chosen);
    if (result.chosen.scheduledSeconds)
      return result;
  }
  result.chosen.fits = false;
  if (saysWhatFits)
    result.error = planner.whatIsMissing(result.chosen, corrections);
  return result;
}

void Finalists::challenge(StepPlanner &planner, PlanResult &result,
                          double limit) {
  // A simulated step may take this share of what is expected.
  constexpr double kLuck = 0.9;
  constexpr double kWorthwhile = 0.005, kNearly = 0.8;
  constexpr int kRounds = 3, kMostPlans = 10, kMostLargePlans = 2;
  if (!result.isShortOfMemory || !planner.knowsMemory())
    return;
  // Fusion shortens their computation as it has that of the chosen plan.
  double fused = std::clamp(busySecondsOf(result.chosen) /
                                std::max(result.chosen.estimate.compute, 1e-15),
                            0.5, 1.0);
  // The allocator prices gradients in f32, and they are half of what ZeRO
  // sends.
  double luck = kLuck * (1 + found.graph->wireShare) / 2;
  auto leastOf = [&](const Estimate &estimate) {
    return luck * std::max(estimate.seconds - (1 - fused) * estimate.compute,
                           std::min(estimate.gradients, estimate.seconds));
  };
  // Recipes are ranked by what they would take if their activations were half
  // as large as estimated.
  Corrections hopeful;
  hopeful.transient = {0.5, 0.5};
  std::vector<StepPlanner::Recipe> recipes =
      planner.recipesByHand(result.chosen);
  std::vector<std::pair<double, size_t>> order;
  for (auto [i, recipe] : llvm::enumerate(recipes))
    if (Candidate made = planner.follow(recipe, hopeful);
        fitsWith(made, 2 / kDoubt))
      order.emplace_back(leastOf(made.estimate), i);
  llvm::sort(order);
  int64_t budget = affordable(result.chosen) > 1 ? kMostPlans : kMostLargePlans;
  Candidate &chosen = result.chosen;
  for (auto [least, index] : order) {
    Corrections corrections;
    for (int round = 0; round < kRounds && budget > 0; ++round) {
      Candidate estimated = planner.follow(recipes[index], corrections);
      if (chosen.fits)
        limit = std::min(limit, chosen.seconds());
      bool isKnown = trialsOf(estimated).knows(estimated);
      if (round == 0 ? least > limit
                     : isKnown || !estimated.fits ||
                           leastOf(estimated.estimate) > limit)
        break;
      budget -= !isKnown;
      Candidate made = estimated;
      simulate(&made);
      // Extrapolation is not close enough to rule out a plan at the limit.
      if (made.isExtrapolated && !made.fits && fitsWith(made, kNearly))
        trials.simulate(&made);
      if (trials.foundBug())
        return;
      learn(estimated, corrections);
      if (!made.scheduledSeconds)
        continue;
      auto same = llvm::find_if(result.byHand, [&](const Candidate &other) {
        return other.name == made.name;
      });
      if (same != result.byHand.end() && made.seconds() < same->seconds())
        *same = made;
      else if (same == result.byHand.end() && recipes[index].isByHand)
        result.byHand.push_back(made);
      bool leavesSimple =
          chosen.name == "data parallel" && made.estimate.activations > 0;
      if (chosen.fits && made.seconds() * (1 + (leavesSimple ? found.worthwhile
                                                             : kWorthwhile)) >=
                             chosen.seconds())
        continue;
      chosen = std::move(made);
      result.error.clear();
    }
  }
}

} // namespace partita::planner
