//===- Pipelines.cpp - Sources of plans with stages -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Pipelines.h"
#include "passes/Plan/Search/Neighbours.h"
#include "passes/Plan/Search/Progress.h"

namespace partita::planner {

bool allowsStages(const SearchOptions &options, const PlannerOptions &problem) {
  const Constraints &given = problem.constraints;
  return given.pipeline.numStages() == 0 && problem.knowsMemory &&
         problem.ranks > 1 && !problem.grid && !options.hasRules() &&
         !options.sharesWork() && !given.placesShards() &&
         !problem.keepsBatchShards;
}

Offer offerOf(const Candidate &pipeline, Queue &queue) {
  Offer offer;
  offer.score = pipeline.score(queue.found.worthwhile);
  offer.fullness = pipeline.fullness();
  if (queue.devicesOf(pipeline).options.knowsMemory)
    for (const GroupLoad &group : pipeline.groups)
      offer.excess =
          std::max(offer.excess,
                   excessOf(group.memory, group.persistent, group.capacity));
  offer.likeness = pipeline.likeness;
  offer.price = queue.table.priceOf(pipeline.setup, 1);
  return offer;
}

namespace {

/// The pipelines of some devices with one choice of extra savings.
struct Family {
  Family(Queue &queue, DeviceSet &devices, mlir::func::FuncOp step,
         llvm::ArrayRef<int64_t> sizes, size_t savings)
      : queue(queue), devices(devices), step(step), sizes(sizes),
        savings(savings),
        planner(step, *queue.found.graph, *queue.found.machine, devices.options,
                sizes, devices.options.extraSavings[savings]) {}

  Queue &queue;
  DeviceSet &devices;
  mlir::func::FuncOp step;
  std::vector<int64_t> sizes;
  /// This is an index into PlannerOptions::extraSavings.
  size_t savings;
  PipelinePlanner planner;
  bool hasAddedSavings = false, hasAddedLeanest = false;
};

enum class Goal { plain, fastest, leanest };

class PipelineSource final : public Source {
public:
  PipelineSource(std::shared_ptr<Family> pipelines, Goal goal,
                 std::optional<PipelinePlanner::Sort> sort = {})
      : Source(pipelines->devices, kindsOf(PlanKind::pipeline)),
        family(std::move(pipelines)), goal(goal), sort(std::move(sort)) {
    isPlain = goal == Goal::plain;
  }

  bool isCurrent() const override {
    return isDone || known == std::pair(rounds, family->planner.isCorrected());
  }
  void update() override;
  Candidate candidate() const override { return plan; }
  Candidate tryNext(double) override;

private:
  Candidate candidateOf(const PipelinePlanner::Proposal &proposal) const;
  void addMoreSavings();

  std::shared_ptr<Family> family;
  Goal goal;
  std::optional<PipelinePlanner::Sort> sort;
  std::optional<PipelinePlanner::Proposal> next;
  Candidate plan;
  /// The number of trials that this source has run.
  int rounds = 0;
  /// The values of `rounds` and of PipelinePlanner::isCorrected for which the
  /// offer was computed. The offer is stale once either changes.
  std::optional<std::pair<int, bool>> known;
  bool isDone = false, hasOverflowed = false;
};

} // namespace

static void addSorts(const std::shared_ptr<Family> &family);

/// Adds the family with the next extra savings. It is listed only when the
/// queue reaches `leastScore` plus the surcharge for one more feature.
static void addNextFamily(const std::shared_ptr<Family> &family,
                          double leastScore) {
  if (family->savings + 1 == family->devices.options.extraSavings.size() ||
      std::exchange(family->hasAddedSavings, true))
    return;
  family->queue.addLater(family->devices, kindsOf(PlanKind::pipeline),
                         leastScore * (1 + Tuning::kFeature), /*isPlain=*/false,
                         [family] {
                           addSorts(std::make_shared<Family>(
                               family->queue, family->devices, family->step,
                               family->sizes, family->savings + 1));
                         });
}

/// Adds a source for each sort of pipeline in the family.
static void addSorts(const std::shared_ptr<Family> &family) {
  double fastestTooLarge = HUGE_VAL;
  for (const auto &[sort, guess] : family->planner.guessSorts()) {
    auto &source =
        family->queue.add<PipelineSource>(family, Goal::fastest, sort);
    source.leastScore =
        guess.seconds * (1 + Tuning::kFeature * double(family->savings));
    source.leastExcess = guess.fullness;
    if (guess.fullness > 1)
      fastestTooLarge = std::min(fastestTooLarge, source.leastScore);
  }
  if (!std::isinf(fastestTooLarge))
    addNextFamily(family, fastestTooLarge);
}

Candidate
PipelineSource::candidateOf(const PipelinePlanner::Proposal &proposal) const {
  Candidate made = family->planner.describe(proposal);
  made.deviceSet = devices.number;
  made.likeness = llvm::hash_combine(
      devices.number, proposal.shape.costs->footprint.shardings,
      made.pipeRanks.size(), std::max(made.setup.zeroStage(), 1),
      made.extra.offloads, made.extra.rowSlice > 0);
  return made;
}

void PipelineSource::update() {
  PipelinePlanner &planner = family->planner;
  Progress::note("cutting pipelines");
  known = {rounds, planner.isCorrected()};
  offer = {};
  // The leanest pipeline is slow, and only a way to find one that fits.
  isDone = goal == Goal::leanest &&
           family->queue.bestOf(Query::on(devices)) != nullptr;
  if (isDone)
    return;
  double before = planner.spent;
  next = goal == Goal::plain     ? planner.plain()
         : goal == Goal::fastest ? planner.fastest(sort)
                                 : planner.leanest();
  family->queue.table.spent += planner.spent - before;
  isDone = !next || goal == Goal::plain;
  if (!next)
    return;
  plan = candidateOf(*next);
  offer = offerOf(plan, family->queue);
  if (goal == Goal::fastest)
    addMoreSavings();
}

void PipelineSource::addMoreSavings() {
  Queue &queue = family->queue;
  if (!(next->isShortOfMemory || hasOverflowed) || !devices.options.knowsMemory)
    return;
  if ((!plan.fits || hasOverflowed) && !queue.bestOf(Query::on(devices)) &&
      !std::exchange(family->hasAddedLeanest, true))
    queue.add<PipelineSource>(family, Goal::leanest).leastScore = leastScore;
  addNextFamily(family, leastScore);
}

Candidate PipelineSource::tryNext(double) {
  Candidate made = plan;
  family->queue.table.simulate(made);
  family->planner.learn(*next, made);
  hasOverflowed |= !made.fits;
  // Messages wait for each other more than the estimate says, so schedules that
  // wait less are tried too.
  if (made.scheduledSeconds && goal == Goal::fastest)
    for (const auto &proposal : family->planner.withLessWaiting(*next))
      addNeighbour(family->queue, made,
                   [family = family, other = candidateOf(proposal)]() mutable {
                     family->queue.table.simulate(other);
                     return other;
                   });
  offer = {};
  isDone |= ++rounds == Tuning::kMostRounds;
  return made;
}

void addPipelines(Queue &queue, DeviceSet &devices, mlir::func::FuncOp step,
                  bool isPlain) {
  if (queue.found.graph->microBatch.size() > 1)
    return;
  // The queue multiplies an untried score by kHopeForTime. That is undone here,
  // since bubbles and uneven stages keep a pipeline from beating the ideal
  // step.
  double least = devices.idealSeconds / Tuning::kHopeForTime *
                 (1 + queue.found.worthwhile);
  queue.addLater(devices, kindsOf(PlanKind::pipeline), least, isPlain,
                 [&queue, &devices, step, isPlain] {
                   auto family = std::make_shared<Family>(
                       queue, devices, step, llvm::ArrayRef<int64_t>(), 0);
                   if (isPlain)
                     queue.add<PipelineSource>(family, Goal::plain);
                   addSorts(family);
                 });
}

const PipelinePlanner &addGivenStages(Queue &queue, DeviceSet &devices,
                                      mlir::func::FuncOp step,
                                      llvm::ArrayRef<int64_t> sizes) {
  auto family = std::make_shared<Family>(queue, devices, step, sizes, 0);
  addSorts(family);
  return family->planner;
}

} // namespace partita::planner
