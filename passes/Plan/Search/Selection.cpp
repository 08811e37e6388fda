//===- Selection.cpp - Choosing among all candidates ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Selection.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Plan/Request/Pins.h"
#include "passes/Plan/Search/DeviceChoice.h"
#include "passes/Plan/Search/GossipSearch.h"
#include "passes/Plan/Search/LeastRecomputation.h"
#include "passes/Plan/Search/Log.h"
#include "passes/Plan/Search/PipelineSearch.h"
#include "passes/Plan/Search/Savings.h"
#include "passes/Plan/Search/UsualLayouts.h"
#include "passes/Recompute/Recomputation.h"

using namespace mlir;

namespace partita::planner {

/// Predictions for a nominal machine are no better than this share of a step.
constexpr double kNominalDoubt = 0.25;

/// Later rules win over earlier ones, and all over the plan.
static Constraints constraintsOf(const plan::Plan &planned, ModuleOp module) {
  Constraints given;
  given.overrideWith(planned);
  given.makeExact();
  given.splits = plan::pinnedSplits(planned, module);
  for (const plan::PlanParameter &parameter : planned.parameters)
    if (parameter.sync)
      given.syncs[parameter.name] = parameter.sync->method;
  plan::ParameterNames names(module);
  for (const plan::SyncRule &rule : planned.syncRules)
    for (StringRef name : names.matching(rule.pattern))
      given.syncs[name] = rule.choice.method;
  return given;
}

/// Returns the patterns that hold, or nothing if the search decides.
static std::optional<std::vector<std::string>>
patternsOf(ArrayRef<std::string> given) {
  std::optional<std::vector<std::string>> patterns;
  for (const std::string &pattern : given) {
    if (pattern == recompute::kAuto)
      continue;
    if (!patterns || pattern == recompute::kOff)
      patterns.emplace();
    if (pattern != recompute::kOff)
      patterns->push_back(pattern);
  }
  return patterns;
}

/// Whether an option holds for one number of ranks only.
static bool countsRanks(const PlannerOptions &problem, const StepGraph &graph) {
  const Constraints &given = problem.constraints;
  return problem.grid || !given.devices.empty() || !given.splits.empty() ||
         given.placesShards() || given.extraRanks() > 0 ||
         graph.microBatch.size() > 1;
}

/// Lowers the degrees that estimates have given the stages of a pipeline, as
/// far as its arenas allow.
static void fillStages(Candidate &pipeline, const PlannerOptions &problem,
                       Finalists &finalists) {
  if (pipeline.scheduledSeconds && !problem.recompute &&
      !pipeline.setup.recompute.empty() && pipeline.setup.rowSlice == 0)
    pipeline =
        withLeastRecomputation(pipeline, problem.findSavings(), finalists);
}

std::vector<int64_t> sizesOf(const dist::PipelineChoice &pipeline,
                             int64_t widest) {
  std::vector<int64_t> sizes(pipeline.numPipeRanks(), widest);
  for (auto [size, width] : llvm::zip(sizes, pipeline.widths))
    size = size / *llvm::max_element(pipeline.widths) * width;
  return sizes;
}

LogicalResult Selection::prepare(const plan::Plan &given,
                                 const plan::GridText &grid, int64_t ranks) {
  auto fail = [&](const Twine &text) {
    return emitError(UnknownLoc::get(context), text);
  };
  if (failed(nn::verifyFunctions(trained)) ||
      failed(cost::verifyCosts(trained)))
    return failure();
  // The search is for an exact step; GossipSearch builds on its result.
  options.makeExact();
  problem.ranks = ranks;
  if (grid.axes.size() > kMaxAxes)
    return fail("the planner takes grids of at most " + Twine(kMaxAxes) +
                " axes; merge axes, or pass --search off to partita compile");
  if (!grid.axes.empty())
    problem.grid.emplace(grid);
  if (ranks > plan::kMaxRanks)
    return fail("found " + Twine(ranks) + " ranks, expected at most " +
                Twine(plan::kMaxRanks));

  if (!options.machine) {
    problem.worthwhile = kNominalDoubt;
    // Guessed latencies are no reason to leave the ranks unused.
    problem.triesReplication = false;
    problem.knowsMemory = false;
  }
  found.machine = std::make_shared<cost::Machine>(
      options.machine ? *options.machine
                      : cost::nominalMachine(
                            ranks, options.forGpus ? cost::DeviceType::cuda
                                                   : cost::DeviceType::cpu));
  if (failed(cost::verifyRanks(context, *found.machine, ranks)))
    return failure();
  problem.constraints = constraintsOf(given, trained);
  found.graph = std::make_shared<StepGraph>(
      readStep(trained, options.ties, problem.constraints.splits));
  found.graph->offloads =
      given.offloads() || problem.extraSavings.back().offloads;
  found.worthwhile = problem.worthwhile;
  if (int64_t(given.devices.size()) != ranks + given.extraRanks())
    problem.constraints.devices.clear();
  const cost::DeviceKind &device = found.machine->groups.front().kind;
  if (auto patterns = patternsOf(given.recompute)) {
    problem.recompute = recomputingOf(trained, *patterns, device);
    if (!problem.recompute)
      return failure();
  }
  problem.findSavings = [this, &device] {
    return savings ? *savings : savings.emplace(savingsOf(trained, device));
  };
  trials.emplace(trained, options, lowering, *found.machine);
  finalists.emplace(*trials, options, found, [this] {
    return ShortTrials::create(trained, options, lowering, *found.machine);
  });
  return success();
}

LogicalResult Selection::searchWithStages(const plan::Plan &given) {
  plan::PlanRequest counted = options;
  counted.ranks = problem.ranks;
  llvm::Expected<plan::Arrangement> arranged = counted.arrange(given);
  if (!arranged)
    return emitError(UnknownLoc::get(context), toString(arranged.takeError()));
  PlannerOptions staged = problem;
  staged.constraints.gossip = given.gossip;
  FailureOr<PlanResult> result = planStages(
      trained, found, staged, sizesOf(arranged->pipeline, arranged->gridRanks),
      *finalists, *trials);
  if (failed(result))
    return failure();
  found.result = std::move(*result);
  fillStages(found.result.chosen, problem, *finalists);
  if (options.explains && !staged.grid && !given.changesAlgorithm()) {
    staged.constraints.pipeline = {};
    staged.constraints.devices.clear();
    found.result.withoutStages =
        StepPlanner(*found.graph, *found.machine, staged).plan().chosen;
  }
  onAllDevices = found.result;
  return success();
}

FailureOr<PlanResult> Selection::searchOn(const PlannerOptions &devices,
                                          const Candidate *rival) {
  PlannerOptions flat = devices;
  flat.constraints.pipeline = {};
  // A ring follows the order of the ranks.
  if (std::vector<int64_t> order = cost::inNetworkOrder(
          *found.machine,
          cost::devicesOfRanks(flat.ranks, flat.constraints.devices));
      !countsRanks(problem, *found.graph) && !llvm::is_sorted(order))
    flat.constraints.devices = order;
  if (options.pipeline.stages == 1)
    flat.constraints.pipeline.stages = 1;
  StepPlanner planner(*found.graph, *found.machine, flat);
  std::optional<Candidate> pipeline;
  bool mayTryStages = allowsStages(options, devices);
  auto scoreOf = [&](const Candidate *plan) {
    return plan && plan->fits ? plan->score(found.worthwhile) : HUGE_VAL;
  };
  auto isSimulated = [&] { return pipeline && pipeline->scheduledSeconds; };
  auto limit = [&](const Candidate &best) {
    if (std::exchange(mayTryStages, false))
      pipeline = tryStages(trained, found, devices, rival ? *rival : best,
                           *finalists, *trials);
    return std::min(scoreOf(rival),
                    scoreOf(isSimulated() ? &*pipeline : nullptr));
  };
  FailureOr<PlanResult> result =
      finalists->select(planner, limit, /*mustBeatRival=*/rival != nullptr);
  // Less recomputation saves at most this share of a step.
  constexpr double kMostSaved = 0.25;
  if (succeeded(result) && isSimulated() &&
      (1 - kMostSaved) * scoreOf(&*pipeline) <
          std::min(scoreOf(&result->chosen), scoreOf(rival)))
    fillStages(*pipeline, devices, *finalists);
  if (failed(result) || trials->foundBug())
    return failure();
  if (&devices == &problem)
    onAllDevices = *result;
  if (!isSimulated() || scoreOf(&result->chosen) <= scoreOf(&*pipeline)) {
    result->withStages = pipeline;
    return result;
  }
  // A plan on fewer devices that was not simulated is nothing to compare with.
  Candidate without = std::exchange(result->chosen, *pipeline);
  if (!rival || without.fits)
    result->withoutStages = std::move(without);
  result->allocations.clear();
  result->error.clear();
  return result;
}

LogicalResult Selection::searchFreely(const plan::Plan &given) {
  // Gossip is put on a pipeline only if the user asks for both.
  if (given.changesAlgorithm())
    problem.constraints.pipeline.stages = 1;
  FailureOr<PlanResult> result = searchOn(problem, /*rival=*/nullptr);
  if (failed(result))
    return failure();
  found.result = std::move(*result);
  if (given.changesAlgorithm() || !problem.knowsMemory ||
      countsRanks(problem, *found.graph))
    return success();
  return chooseDevices(
      found, problem, options.ranks == 0 || options.ranksAreLimit, *finalists,
      [&](const PlannerOptions &fewer, const Candidate &rival) {
        return searchOn(fewer, &rival);
      });
}

bool Selection::confirmWinner() {
  PlanResult &result = found.result;
  double before = result.chosen.seconds();
  bool wasExtrapolated = result.chosen.isExtrapolated;
  if (!(problem.recompute ? finalists->confirm(result.chosen)
                          : confirmRecomputation(result.chosen, *finalists))) {
    LLVM_DEBUG(llvm::dbgs() << "dropped " << labelOf(result.chosen)
                            << ": its whole program does not fit\n");
    return false;
  }
  if (!wasExtrapolated)
    return true;
  // The plans that reports set beside the winner were extrapolated as it was,
  // and are taken to be off by as much.
  auto correct = [&](Candidate &other) {
    if (other.isExtrapolated && other.scheduledSeconds)
      *other.scheduledSeconds *= result.chosen.seconds() / before;
  };
  for (auto *list :
       {&result.baselines, &result.others, &result.allocations, &result.byHand})
    llvm::for_each(*list, correct);
  return true;
}

void Selection::findUsualLayout() {
  PlanResult &result = found.result;
  if (!problem.knowsMemory || problem.ranks == 1 || options.hasRules() ||
      countsRanks(problem, *found.graph) || !result.chosen.scheduledSeconds)
    return;
  auto consider = [&](const std::optional<Candidate> &plan) {
    if (plan && plan->scheduledSeconds && plan->numRanks() == problem.ranks &&
        !flagsOf(*plan).empty() &&
        (!result.usualLayout ||
         plan->seconds() < result.usualLayout->seconds()))
      result.usualLayout = plan;
  };
  consider(result.chosen);
  if (result.usualLayout)
    return;
  consider(result.withStages);
  consider(result.withoutStages);
  PlannerOptions flat = problem;
  flat.keepsToLayouts = true;
  flat.constraints.pipeline = {};
  StepPlanner planner(*found.graph, *found.machine, flat);
  consider(finalists->fastestLayout(planner, result.isShortOfMemory));
}

FailureOr<FoundPlan> Selection::search() {
  auto fail = [&](const Twine &text) {
    return emitError(UnknownLoc::get(context), text);
  };
  if (!trained.lookupSymbol<func::FuncOp>("step"))
    return fail("there is no @step to plan; run the train phase first");
  FailureOr<plan::Plan> given = options.merged(context);
  if (failed(given) || failed(given->verify(context)))
    return failure();
  problem.extraSavings = extraSavingsOf(trained, options);
  llvm::Expected<plan::GridText> grid = options.gridOver(*given);
  if (!grid)
    return fail(toString(grid.takeError()));
  if (failed(prepare(*given, *grid, ranksAskedFor(options))))
    return failure();

  // A winner that turns out too large is known to the next round. After two of
  // them no step is extrapolated, and after a third no function is left out.
  constexpr int kMostExtrapolated = 2;
  for (int misses = 0;; ++misses) {
    if (misses == kMostExtrapolated)
      finalists->stopShortening();
    if (failed(given->pipeline.hasStages() ? searchWithStages(*given)
                                           : searchFreely(*given)))
      return failure();
    if (!found.result.error.empty())
      return finish();
    if (failed(GossipSearch(found, onAllDevices, options, problem, *trials,
                            *finalists)
                   .run(*given, context)))
      return failure();
    if (!problem.knowsMemory || confirmWinner() || trials->foundBug())
      break;
    if (misses > kMostExtrapolated + 1) {
      found.result.error =
          "no plan fits: evaluation or prediction needs more memory than a "
          "device has; try a smaller --micro-batch or --batch";
      return finish();
    }
  }
  // Later passes verify the plan too, but cannot blame the search.
  const Candidate &chosen = found.result.chosen;
  LLVM_DEBUG(llvm::dbgs() << "winner " << figuresOf(chosen) << '\n');
  if (chosen.scheduledSeconds && !chosen.isExtrapolated &&
      finalists->budgetFor(chosen) > 1)
    trials->verify(chosen);
  if (options.explains)
    findUsualLayout();
  if (trials->foundBug())
    return failure();
  return finish();
}

FoundPlan Selection::finish() {
  // The search chooses the topology of gossip after it has scheduled the plan.
  const Candidate &chosen = found.result.chosen;
  if (options.scheduled && chosen.scheduledSeconds && !chosen.isExtrapolated &&
      (chosen.given || !chosen.setup.changesAlgorithm()) &&
      trials->knows(chosen))
    *options.scheduled = trials->takeModuleOf(chosen);
  found.simulated = trials->simulated();
  found.simulatedSeconds = trials->seconds();
  if (ShortTrials *shortened = finalists->shortTrials()) {
    found.simulated += shortened->trials().simulated();
    found.simulatedSeconds += shortened->seconds();
  }
  std::chrono::duration<double> all = std::chrono::steady_clock::now() - begin;
  found.searchSeconds = all.count() - found.simulatedSeconds;
  return std::move(found);
}

} // namespace partita::planner
