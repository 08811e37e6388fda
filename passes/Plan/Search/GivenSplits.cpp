//===- GivenSplits.cpp - Completing a plan of the user --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Flags or a plan file may fix the splits. If that plan fits, it is the result,
// since the user expects it. Otherwise the queue chooses among the savings that
// the flags leave open, by time: the ZeRO stage, the micro-batch of a layout or
// a pipeline, `--recompute auto`, row slices and offloading.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Plan/Apply/ApplyPlan.h"
#include "passes/Plan/Search/Comparisons.h"
#include "passes/Plan/Search/GossipSearch.h"
#include "passes/Plan/Search/Pipelines.h"
#include "passes/Plan/Search/Recipes.h"
#include "passes/Plan/Search/Savings.h"
#include "passes/Plan/Search/Selection.h"
#include "passes/Plan/Search/StageChoice.h"
#include "passes/Recompute/Recomputation.h"

using namespace mlir;

namespace partita::planner {

/// Returns a copy of a module with a plan applied, but for its stages.
static Lowered splitCopyOf(ModuleOp trained, const plan::Plan &plan) {
  Lowered copy{trained.clone()};
  copy.run([&](OpPassManager &manager) {
    plan::applySplits(*copy.module, manager, plan);
  });
  return copy;
}

FailureOr<plan::Plan>
Selection::withStages(plan::Plan plan, int64_t mostSamples,
                      const PipelineCorrections &corrections) {
  if (!plan.pipeline.hasStages() ||
      (!plan.microBatch.empty() && !plan.pipeline.firstLayers.empty()))
    return plan;
  // Cuts depend on all that the other passes decide.
  Lowered copy = splitCopyOf(trained, plan);
  if (!copy.error.empty())
    return plan;
  std::optional<dist::PlanSettings> chosen =
      chooseStages(*copy.module, plan.pipeline, mostSamples, corrections);
  if (!chosen)
    return failure();
  if (!chosen->microBatch.empty())
    plan.microBatch = chosen->microBatch;
  if (!chosen->pipeline.firstLayers.empty())
    plan.pipeline.firstLayers = chosen->pipeline.firstLayers;
  return plan;
}

void Selection::keepSplitsOf(const plan::Plan &applied) {
  Constraints &constraints = problem.constraints;
  constraints.splits.clear();
  for (const plan::PlanLayer &layer : applied.layers)
    constraints.splits[layer.name] = layer.items;
  // Repeated blocks are one decision only if the user has split them alike.
  std::map<int, std::string> ofDecision;
  bool areAlike = true;
  for (const Anchor &anchor : found.graph->anchors) {
    std::string split = plan::printSplit(constraints.splits[anchor.layer]);
    areAlike &=
        ofDecision.emplace(anchor.decision, split).first->second == split;
  }
  if (!areAlike)
    found.graph = std::make_shared<StepGraph>(
        readStep(trained, options.ties, constraints.splits));
  found.graph->offloads =
      applied.offloads() || problem.extraSavings.back().offloads;
  // A ZeRO stage may still replace the default method, where no rule names it.
  for (const plan::PlanParameter &parameter : applied.parameters)
    if (parameter.sync->method != dist::SyncMethod::all_reduce ||
        constraints.syncs.contains(parameter.name))
      constraints.syncs[parameter.name] = parameter.sync->method;
}

/// Returns the savings of `setup` that the search has added to the user's.
static dist::PlanSettings savingsOf(const dist::PlanSettings &setup,
                                    ExtraSavings extra,
                                    const OpenSavings &open) {
  dist::PlanSettings more;
  if (open.zero && setup.zero > 0)
    more.zero = setup.zero;
  if (open.recompute)
    more.recompute = setup.recompute;
  extra.addTo(more);
  return more;
}

static plan::Plan withSavings(plan::Plan plan, const dist::PlanSettings &more) {
  plan.overrideWith(more);
  plan.flags.overrideWith(more);
  return plan;
}

/// Makes an estimate stand for a plan of the user's.
static void adopt(Candidate &made, const plan::Plan &plan) {
  made.kind = PlanKind::given;
  made.name = nameOf(made.kind, made.grid->shape());
  made.given = std::make_shared<const plan::Plan>(plan);
  made.setup.overrideWith(plan);
  llvm::erase(made.setup.recompute, recompute::kAuto);
  llvm::erase(made.setup.recompute, recompute::kOff);
  for (LayerEstimate &layer : made.estimate.layers)
    if (plan.changesAlgorithm() && layer.gradientBytes > 0)
      layer.sync = plan.gossip->method->name;
}

std::optional<Candidate> Selection::describeStages(const plan::Plan &plan,
                                                   const Recomputing &recompute,
                                                   ExtraSavings extra) {
  PlannerOptions staged = problem;
  staged.recompute = recompute;
  staged.constraints.zero = plan.zeroStage();
  dist::PipelineChoice &choice = staged.constraints.pipeline = plan.pipeline;
  choice.order = choice.order.value_or(dist::PipelineOrder::one_f_one_b);
  choice.warmup = std::max<int64_t>(choice.warmup, 1);
  staged.constraints.devices = cost::devicesOfRanks(staged.ranks, plan.devices);
  StepGraph &graph = *found.graph;
  graph.microBatch.assign(plan.microBatch.begin(), plan.microBatch.end());
  PipelinePlanner planner(step(), graph, *found.machine, staged,
                          sizesOf(plan.pipeline, plan.gridRanks), extra);
  std::optional<PipelinePlanner::Proposal> proposal = planner.fastest();
  return proposal ? std::optional(planner.describe(*proposal)) : std::nullopt;
}

/// True if the micro-batch of a pipeline or a layout is the compiler's to
/// choose, and the memory that it must fit is known.
static bool hasOpenMicroBatch(const plan::Plan &plan,
                              const SearchOptions &options) {
  return options.machine && (plan.pipeline.hasStages() || options.layout) &&
         plan.microBatch.empty();
}

/// True if the cuts of a pipeline are the compiler's to choose, and the memory
/// that they must fit is known.
static bool hasOpenCuts(const plan::Plan &plan, const SearchOptions &options) {
  return options.machine && plan.pipeline.hasStages() &&
         plan.pipeline.firstLayers.empty();
}

/// True if the compiler may still change a plan that does not fit.
static bool hasOpenChoices(const plan::Plan &plan, const OpenSavings &open,
                           const SearchOptions &options) {
  return open.any() || hasOpenMicroBatch(plan, options) ||
         hasOpenCuts(plan, options);
}

/// Offers the user's stages with one choice of savings. After an overflow it
/// offers other cuts and then the next smaller micro-batch, and adds the
/// choices with one more saving.
class Selection::StagedSavings final : public Source {
public:
  /// These are the ZeRO stage, whether everything is recomputed, and an index
  /// into the extra savings.
  using Choice = std::tuple<int, bool, size_t>;
  struct Shared {
    Selection &selection;
    const DeviceSet &devices;
    plan::Plan given;
    OpenSavings open;
    /// This describes the plan if the estimate of its stages cannot.
    Candidate withoutStages;
    std::set<Choice> listed = {};
    bool hasFailed = false;
  };

  static void add(const std::shared_ptr<Shared> &shared, Choice choice) {
    if (shared->listed.insert(choice).second)
      shared->selection.queue->add<StagedSavings>(shared, choice);
  }
  StagedSavings(std::shared_ptr<Shared> all, Choice choice)
      : Source(all->devices, kindsOf(PlanKind::given)), shared(std::move(all)),
        choice(choice) {}

  bool isCurrent() const override { return isEstimated; }
  void update() override;
  Candidate candidate() const override { return next; }
  Candidate tryNext(double) override {
    Candidate made = next;
    shared->selection.table->confirm(made);
    offer = {};
    if (!made.fits && !made.isRefused)
      overflow(made);
    return made;
  }

private:
  void overflow(const Candidate &made) {
    addMoreSavings();
    if ((!std::exchange(isCutAgain, true) && cutAgain(made)) ||
        !hasOpenMicroBatch(shared->given, shared->selection.options) ||
        next.given->microBatch.empty())
      return;
    mostSamples = next.given->microBatch.front() - 1;
    isEstimated = mostSamples == 0;
  }
  /// Offers the cuts that suit the memory which `made`, the trial of `next`,
  /// has really needed. Returns false if there are no others that may fit.
  bool cutAgain(const Candidate &made);
  Recomputing recomputing() const {
    const PlannerOptions &problem = shared->selection.problem;
    return std::get<1>(choice) ? *problem.findSavings().everything
                               : problem.recompute.value_or(Recomputing());
  }
  void offerPlan(const plan::Plan &plan);
  void addMoreSavings();

  std::shared_ptr<Shared> shared;
  Choice choice;
  Candidate next;
  int64_t mostSamples = INT64_MAX;
  bool isEstimated = false, isCutAgain = false;
};

void Selection::StagedSavings::update() {
  auto [zero, recomputes, index] = choice;
  dist::PlanSettings wanted;
  wanted.zero = zero;
  wanted.recompute = recomputing().patterns;
  isEstimated = true;
  isCutAgain = false;
  offer = {};
  std::optional<plan::Plan> plan = shared->selection.withStages(
      withSavings(shared->given,
                  savingsOf(wanted, shared->open.extras[index], shared->open)),
      mostSamples);
  shared->hasFailed |= !plan;
  if (plan &&
      (plan->microBatch.empty() ? 1 : plan->microBatch.front()) <= mostSamples)
    offerPlan(*plan);
}

bool Selection::StagedSavings::cutAgain(const Candidate &made) {
  PipelineCorrections learned;
  double room = 0;
  for (auto [before, after] : llvm::zip(next.pipeRanks, made.pipeRanks)) {
    room += after.capacity - after.memory;
    learned.bytes.push_back((before.capacity - before.memory) -
                            (after.capacity - after.memory));
  }
  if (room <= 0 || !hasOpenCuts(shared->given, shared->selection.options))
    return false;
  plan::Plan uncut = *next.given;
  uncut.pipeline.firstLayers.clear();
  std::optional<plan::Plan> plan =
      shared->selection.withStages(uncut, mostSamples, learned);
  if (!plan || plan->pipeline.firstLayers == next.given->pipeline.firstLayers)
    return false;
  offerPlan(*plan);
  return true;
}

void Selection::StagedSavings::offerPlan(const plan::Plan &plan) {
  Selection &selection = shared->selection;
  auto [zero, recomputes, index] = choice;
  const ExtraSavings extra = shared->open.extras[index];
  const Recomputing recompute = recomputing();
  next = selection.describeStages(plan, recompute, extra)
             .value_or(shared->withoutStages);
  adopt(next, plan);
  next.deviceSet = devices.number;
  next.likeness = std::max(zero, 1);
  if (extra.rowSlice == 0 || !recompute.patterns.empty())
    offer = offerOf(next, *selection.queue);
  // A neighbour will recompute less.
  if (recomputes && extra.rowSlice == 0)
    offer.score /= recompute.work;
  if (!next.fits || std::isinf(offer.score))
    addMoreSavings();
}

void Selection::StagedSavings::addMoreSavings() {
  auto [zero, recomputes, index] = choice;
  const OpenSavings &open = shared->open;
  if (open.zero && zero < 3 &&
      Footprint(next.grid, next.choice, /*followsSpeed=*/false)
          .hasReplicatedState(Tuning::kNegligible))
    add(shared, {zero + 1, recomputes, index});
  if (open.recompute && shared->selection.problem.findSavings().everything)
    add(shared, {zero, true, index});
  if (index + 1 < open.extras.size())
    add(shared, {zero, recomputes, index + 1});
}

static OpenSavings openSavingsOf(ModuleOp trained, const plan::Plan &given,
                                 const SearchOptions &options) {
  OpenSavings open;
  if (options.decisions)
    return open;
  // A plan file has made these choices, unless --offload auto opens some again.
  if (options.planFile.empty() || options.offloadsAsNeeded())
    open.extras = extraSavingsOf(trained, options);
  // Servers hold the state themselves.
  if (!options.planFile.empty() || given.extraRanks() > 0)
    return open;
  open.zero = options.machine && !given.zero && given.gridRanks > 1;
  open.recompute = given.recompute == std::vector{recompute::kAuto.str()};
  SearchOptions exact = options;
  exact.makeExact();
  open.ofReplicas = options.machine && given.changesAlgorithm() &&
                    !given.pipeline.hasStages() && wantsSearch(exact);
  return open;
}

LogicalResult Selection::chooseSavings(const plan::Plan &given,
                                       const OpenSavings &open) {
  const bool hasStages = given.pipeline.hasStages(),
             isOpen = hasOpenChoices(given, open, options);
  PlannerOptions flat = problem;
  flat.extraSavings = open.extras;
  flat.keepsToLayouts = true;
  flat.ordersDevices = false;
  flat.choosesMicroBatch = hasOpenMicroBatch(given, options);
  flat.constraints.listsAlternatives = true;
  if (!open.zero)
    flat.constraints.zero = given.zeroStage();
  if (!open.recompute)
    flat.recompute = problem.recompute.value_or(Recomputing());
  DeviceSet &devices = queue->addDevices(flat);
  flat.ranks = given.gridRanks;
  flat.constraints.pipeline = {};
  if (!flat.constraints.devices.empty())
    flat.constraints.devices.resize(flat.ranks);

  // The plan of the flags comes first.
  StepPlanner planner(*found.graph, *found.machine, flat);
  const StepPlanner::Sharding sharding = planner.asGiven();
  Candidate own = planner.candidateOf(
      sharding, allocateAsGiven(*sharding.footprint, flat, {}));
  std::optional<plan::Plan> plan = withStages(given);
  if (!plan)
    return failure();
  Candidate withoutStages = own;
  if (hasStages) {
    withoutStages.groups.clear();
    own = describeStages(*plan, flat.recompute.value_or(Recomputing()), {})
              .value_or(withoutStages);
  }
  adopt(own, *plan);
  own.fits = false;
  double excess = offerOf(own, *queue).excess;
  // The verdict on the only possible plan changes nothing, but a report shows
  // it.
  if (isOpen ? excess <= Tuning::kMemoryDoubt : options.explains)
    table->confirm(own);
  found.result = PlanResult();
  found.result.chosen = own;
  found.result.lowerBound = devices.leastSeconds;
  if (own.hasPassed() || !isOpen)
    return success();

  auto staged = std::make_shared<StagedSavings::Shared>(
      StagedSavings::Shared{*this, devices, given, open, withoutStages});
  if (hasStages)
    StagedSavings::add(staged, {0, false, 0});
  else
    Recipes::create(*queue, devices)
        ->addGivenSplits([given, open](Candidate &made) {
          plan::Plan completed =
              withSavings(given, savingsOf(made.setup, made.extra, open));
          if (given.microBatch.empty() && !made.setup.microBatch.empty())
            completed.microBatch = {*llvm::max_element(made.setup.microBatch)};
          adopt(made, completed);
        });
  const Query query = Query::on(devices);
  if (const Candidate *best = queue->run(query))
    found.result.chosen = *best;
  // Savings that conflict with the options are no remedy, and the user must not
  // be blamed for them.
  else if (std::optional<Candidate> leanest = queue->leanestOf(query);
           leanest && splitCopyOf(trained, *leanest->given).error.empty())
    (found.result.chosen = std::move(*leanest)).fits = false;
  // The error must not advise what the user has already allowed.
  if (Candidate &chosen = found.result.chosen;
      !chosen.fits && open.recompute && chosen.setup.recompute.empty() &&
      problem.findSavings().everything) {
    dist::PlanSettings more;
    more.recompute = problem.findSavings().everything->patterns;
    adopt(chosen, withSavings(*chosen.given, more));
    table->confirm(chosen);
  }
  return failure(staged->hasFailed);
}

FailureOr<Resolution> Selection::complete(const plan::Plan &given) {
  OpenSavings open = openSavingsOf(trained, given, options);
  int64_t ranks = given.pipeline.hasStages()
                      ? plan::ranksOfPipeline(given.pipeline, given.gridRanks)
                      : given.gridRanks;
  auto unchanged = [&]() -> FailureOr<Resolution> {
    std::optional<plan::Plan> plan = withStages(given);
    return plan ? Resolution{std::move(*plan)} : FailureOr<Resolution>();
  };
  if (!trained.lookupSymbol<func::FuncOp>("step") || ranks > plan::kMaxRanks ||
      (!options.explains && !hasOpenChoices(given, open, options)))
    return unchanged();
  Lowered split = splitCopyOf(trained, given);
  if (!split.error.empty())
    return unchanged();
  plan::Plan applied = plan::planOf(*split.module);
  cost::Machine machine = options.machine.value_or(cost::nominalMachine(
      1, options.forGpus ? cost::DeviceType::cuda : cost::DeviceType::cpu));
  bool surelyFits = fitsLooseBound(*split.module, machine);
  if (!options.explains && (surelyFits || applied.grid.axes.size() > kMaxAxes))
    return unchanged();

  if (surelyFits)
    open = {};
  problem.extraSavings = open.extras;
  if (failed(prepare(given, applied.grid, ranks)))
    return failure();
  PlannerOptions replicas = problem;
  keepSplitsOf(applied);
  // For a replica, the search weighs extra savings against micro-batches.
  if (open.ofReplicas)
    open.extras.resize(1);
  const SmallVector<int64_t> microBatch = found.graph->microBatch;
  if (failed(selectAndConfirm([&] {
        found.graph->microBatch = microBatch;
        return chooseSavings(given, open);
      })))
    return failure();
  Candidate &chosen = found.result.chosen;
  Resolution resolved{
      *chosen.given, std::nullopt,
      savingsOf(chosen.setup, chosen.extra, open).describeSavings()};
  if (open.ofReplicas && !chosen.fits)
    if (auto fitted = fitReplicas(*queue, replicas, given)) {
      chosen = std::move(*fitted);
      std::optional<plan::Plan> plan =
          options.constrain(chosen.plan(), context);
      if (!plan)
        return failure();
      resolved = {*plan, std::nullopt, chosen.setup.describeSavings()};
    }
  if (table->whole().foundBug())
    return failure();
  if (!options.explains)
    return resolved;
  chosen.setup.mixAs(applied);
  if (!chosen.arenas.empty())
    chosen.estimate.memory = *llvm::max_element(chosen.arenas);
  found.result.isShortOfMemory = !resolved.savings.empty();
  resolved.found = finish();
  return resolved;
}

} // namespace partita::planner
