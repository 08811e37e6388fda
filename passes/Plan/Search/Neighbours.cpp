//===- Neighbours.cpp - Small changes to a plan that fits -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Neighbours.h"
#include "passes/Plan/Search/LeastRecomputation.h"

namespace partita::planner {

namespace {

/// A source for the queue that makes a single offer: to refine a tried plan.
class Neighbour final : public Source {
public:
  /// The refined plan is hoped to take `share` times the step time of `tried`.
  /// `refine` runs its trials.
  Neighbour(Queue &queue, Candidate tried, double share,
            std::function<Candidate(const Candidate &, double toBeat)> refine)
      : Source(queue.devicesOf(tried), kindsOf(tried.kind)),
        plan(std::move(tried)), refine(std::move(refine)) {
    refinedScore = plan.score(queue.found.worthwhile);
    offer.score = share * *refinedScore;
    offer.fullness = plan.fullness();
    offer.likeness.reset();
    offer.price = queue.table.priceOf(plan.setup, classesOf(plan));
  }

  Candidate candidate() const override { return plan; }
  Candidate tryNext(double toBeat) override {
    offer = {};
    return refine(plan, toBeat);
  }

private:
  Candidate plan;
  std::function<Candidate(const Candidate &, double)> refine;
};

} // namespace

/// Returns the plan with the best bucket size. Larger buckets pay less latency,
/// and smaller ones are sent earlier. The size is divided by 4 while that
/// speeds up the step. If the first division does not, it is multiplied
/// instead.
static Candidate withBestBuckets(Candidate best, TrialTable &table) {
  auto isFaster = [&](int64_t bytes) {
    Candidate other = best;
    other.bucketBytes = bytes;
    table.simulate(other);
    if (!other.hasPassed() ||
        (1 + Tuning::kSmallFeature) * other.seconds() > best.seconds())
      return false;
    best = std::move(other);
    return true;
  };
  const int64_t size = best.estimate.bucketBytes;
  if (best.bucketBytes > 0)
    isFaster(0);
  int64_t bytes = size / 4;
  while (bytes >= Tuning::kLeastBucket && isFaster(bytes))
    bytes /= 4;
  if (bytes == size / 4)
    for (bytes = 4 * size; bytes <= Tuning::kMostBucket && isFaster(bytes);)
      bytes *= 4;
  return best;
}

/// Returns the share of the step in which the busiest rank computes.
static double busyShareOf(const Candidate &plan) {
  return *llvm::max_element(plan.utilisation);
}

/// Returns the hoped-for ratio of a refined plan's step time to that of
/// `tried`. If the trial was slower than its estimate, the refinement may win
/// that back.
static double hopeFor(const Candidate &tried) {
  return std::min(tried.estimate.seconds / tried.seconds(),
                  Tuning::kHopeForTime);
}

/// Lengthens the row slices, up to whole rows, while the plan fits and gets no
/// slower. This takes trials, since estimates ignore the time that slices cost.
static Candidate withLongestSlices(Candidate best, Queue &queue) {
  const PlannerOptions &options = queue.devicesOf(best).options;
  while (best.extra.rowSlice > 0) {
    Candidate other = best;
    other.extra = *std::prev(llvm::find(options.extraSavings, best.extra));
    other.setup.rowSlice = other.extra.rowSlice;
    if (other.extra.rowSlice == 0 && !options.recompute &&
        !other.setup.recompute.empty())
      other = withLeastRecomputation(other, queue.table, best.seconds());
    else
      queue.table.simulate(other);
    if (!other.hasPassed() || other.seconds() > best.seconds())
      break;
    best = std::move(other);
  }
  return best;
}

/// Under ZeRO 2, the last reduce-scatters of a micro-batch run beside the next
/// forward pass if the arena has room for their buckets (LoopOverlap.h). A step
/// with few blocks lacks the room for a large one, such as an embedding's. So a
/// plan that should have won by its estimate is tried with all its blocks.
static void addWholeStep(Queue &queue, const Candidate &tried) {
  double share = tried.estimate.seconds / tried.seconds();
  if (tried.setup.zeroStage() != 2 || tried.setup.microBatch.empty() ||
      share > Tuning::kHopeForTime)
    return;
  queue.add<Neighbour>(queue, tried, share,
                       [&queue, share](Candidate plan, double toBeat) {
                         if (share * plan.score(queue.found.worthwhile) <
                             (1 - Tuning::kFeature) * toBeat)
                           queue.table.confirm(plan);
                         return plan;
                       });
}

void addNeighbour(Queue &queue, const Candidate &tried,
                  std::function<Candidate()> tryIt) {
  queue.add<Neighbour>(queue, tried,
                       std::max(busyShareOf(tried), hopeFor(tried)),
                       [tryIt = std::move(tryIt)](const Candidate &, double) {
                         return tryIt();
                       });
}

void addNeighbours(Queue &queue, const Candidate &tried) {
  TrialTable &table = queue.table;
  const Setup &setup = tried.setup;
  const PlannerOptions &options = queue.devicesOf(tried).options;
  if (tried.isExtrapolated)
    addWholeStep(queue, tried);
  if (tried.extra.rowSlice > 0)
    queue.add<Neighbour>(queue, tried, hopeFor(tried),
                         [&queue](const Candidate &plan, double) {
                           return withLongestSlices(plan, queue);
                         });
  if (setup.pipeline.hasStages()) {
    if (options.recompute || setup.recompute.empty() || setup.rowSlice > 0)
      return;
    double replays = 0;
    for (const StageLoad &stage : tried.stages)
      replays = std::max(
          replays, stage.recomputed * stage.forwardSeconds /
                       (stage.forwardSeconds + stage.backwardSeconds + 1e-15));
    queue.add<Neighbour>(
        queue, tried, 1 - replays,
        [&queue](const Candidate &plan, double toBeat) {
          double surcharge =
              plan.score(queue.found.worthwhile) / plan.seconds();
          return withLeastRecomputation(plan, queue.table, toBeat / surcharge);
        });
    return;
  }
  if (tried.given || queue.options.bucketBytes > 0 ||
      !queue.options.planFile.empty() || tried.numRanks() == 1 ||
      table.isLarge(tried) || busyShareOf(tried) > 1 - Tuning::kSmallFeature)
    return;
  addNeighbour(queue, tried,
               [tried, &table] { return withBestBuckets(tried, table); });
}

} // namespace partita::planner
