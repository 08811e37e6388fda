//===- Search.cpp - Finds the plan with the shortest step -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Search.h"
#include "dialects/NN/IR/NamePatterns.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Plan/Request/LayerSplits.h"
#include "passes/Plan/Search/DeviceChoice.h"
#include "passes/Plan/Search/GossipSearch.h"
#include "passes/Plan/Search/PipelineSearch.h"
#include "passes/Plan/Search/Savings.h"
#include "passes/Recompute/Recomputation.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <chrono>

using namespace mlir;

namespace partita::planner {

/// Predictions are no better than this for a nominal machine, and for devices
/// that are known from data sheets.
constexpr double kNominalDoubt = 0.25, kPresetDoubt = 0.05;

/// Later rules win over earlier ones, and all over the plan.
static Constraints constraintsOf(const SearchOptions &options,
                                 const plan::Plan &planned, ModuleOp module,
                                 const StepGraph &graph) {
  Constraints given;
  given.overrideWith(planned);
  given.makeExact();
  for (const plan::PlanLayer &layer : planned.layers)
    given.splits[layer.name] = layer.items;
  for (const plan::PlanParameter &parameter : planned.parameters)
    if (parameter.sync)
      given.syncs[parameter.name] = parameter.sync->method;
  for (const plan::SplitRule &rule : options.splits)
    for (const std::string &layer :
         plan::layersMatching(plan::layersOf(module), rule.pattern))
      given.splits[layer] = rule.items;
  for (const plan::SyncRule &rule : options.syncs)
    for (const Parameter &each : graph.parameters)
      if (nn::matchesPattern(rule.pattern, each.name) ||
          (each.anchor >= 0 &&
           nn::matchesPattern(rule.pattern, graph.anchors[each.anchor].layer)))
        given.syncs[each.name] = rule.choice.method;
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

int64_t ranksAskedFor(const SearchOptions &options) {
  if (int64_t ranks = options.fixedRanks())
    return ranks;
  return options.machine ? options.machine->devices()
                         : options.merged().pipeline.numPipeRanks();
}

bool leavesPlanOpen(const SearchOptions &options) {
  if (options.search == SearchMode::off || options.decisions)
    return false;
  // On a known machine, a number of stages leaves the rest to the search.
  plan::PlanOptions flags = options;
  if (options.machine && flags.pipeline.rules.empty())
    flags.pipeline = {};
  return options.search == SearchMode::on || options.allowsGossip ||
         (options.grid.empty() && !flags.hasRules() &&
          (options.zeroGroup == 0 || options.machine));
}

bool wantsSearch(const SearchOptions &options) {
  return leavesPlanOpen(options) && ranksAskedFor(options) > 1;
}

/// Returns the ranks of each pipeline rank of an arrangement with stages.
static std::vector<int64_t> sizesOf(const plan::Arrangement &arranged) {
  const std::vector<int64_t> &widths = arranged.pipeline.widths;
  std::vector<int64_t> sizes(arranged.pipeline.numPipeRanks(),
                             arranged.gridRanks);
  for (auto [size, width] : llvm::zip(sizes, widths))
    size = size / *llvm::max_element(widths) * width;
  return sizes;
}

/// Searches with the stages that the user asks for.
static LogicalResult searchWithStages(ModuleOp module, FoundPlan &found,
                                      const SearchOptions &options,
                                      PlannerOptions problem,
                                      const plan::Plan &given,
                                      Finalists &finalists, Trials &trials) {
  plan::PlanOptions counted = options;
  counted.ranks = problem.ranks;
  llvm::Expected<plan::Arrangement> arranged = counted.arrange(given);
  if (!arranged)
    return emitError(UnknownLoc::get(module.getContext()),
                     toString(arranged.takeError()));
  problem.constraints.gossip = given.gossip;
  FailureOr<PlanResult> result =
      planStages(module, found, problem, sizesOf(*arranged), finalists, trials);
  if (failed(result))
    return failure();
  found.result = std::move(*result);
  if (options.weighsStages && !problem.grid && !given.changesAlgorithm()) {
    problem.constraints.pipeline = {};
    problem.constraints.devices.clear();
    found.result.withoutStages =
        StepPlanner(*found.graph, *found.machine, problem).plan().chosen;
  }
  return success();
}

/// Searches without stages, then on fewer devices and with stages as far as
/// the options allow. `onAllDevices` gets the result of the first.
static LogicalResult searchFreely(ModuleOp module, FoundPlan &found,
                                  const SearchOptions &options,
                                  const PlannerOptions &problem,
                                  bool mayChooseDevices, Finalists &finalists,
                                  Trials &trials, PlanResult &onAllDevices) {
  // Extrapolated plans that turn out not to fit, before whole steps decide.
  constexpr int kMostMisses = 2;
  PlannerOptions flat = problem;
  flat.constraints.pipeline = {};
  StepPlanner planner(*found.graph, *found.machine, flat);
  PlanResult &result = found.result;
  std::optional<Candidate> pipeline;
  for (int misses = 0;; ++misses) {
    if (misses == kMostMisses)
      finalists.stopShortening();
    FailureOr<PlanResult> selected =
        finalists.select(planner, /*saysWhatFits=*/true);
    if (failed(selected))
      return failure();
    result = std::move(*selected);
    auto isSimulated = [&] { return pipeline && pipeline->scheduledSeconds; };
    if (!isSimulated() && allowsStages(options, problem))
      pipeline =
          tryStages(module, found, problem, result.chosen, finalists, trials);
    double limit =
        isSimulated() ? pipeline->seconds() * (1 + found.worthwhile) : HUGE_VAL;
    if (!trials.foundBug())
      finalists.challenge(planner, result, limit);
    onAllDevices = result;
    if (trials.foundBug() ||
        (mayChooseDevices &&
         failed(chooseDevices(found, flat,
                              options.ranks == 0 || options.ranksAreLimit,
                              finalists, trials))))
      return failure();
    if (isSimulated() &&
        (!result.chosen.fits || result.chosen.seconds() > limit)) {
      result.withoutStages = std::exchange(result.chosen, *pipeline);
      result.allocations.clear();
      result.leftOut.clear();
      result.error.clear();
      return success();
    }
    result.withStages = pipeline;
    if (!result.error.empty() || !result.chosen.isExtrapolated ||
        finalists.confirm(result.chosen))
      return failure(trials.foundBug());
  }
}

std::optional<FoundPlan> findPlan(ModuleOp module, SearchOptions options,
                                  const Lowering &lowering) {
  auto begin = std::chrono::steady_clock::now();
  MLIRContext *context = module.getContext();
  auto fail = [&](const Twine &text) {
    emitError(UnknownLoc::get(context), text);
    return std::nullopt;
  };
  if (!module.lookupSymbol<func::FuncOp>("step"))
    return fail("there is no @step to plan; run the train phase first");
  if (failed(nn::verifyFunctions(module)) || failed(cost::verifyCosts(module)))
    return std::nullopt;
  if (!options.machine)
    if (llvm::Error error = cost::machineOf(module).moveInto(options.machine))
      return fail(toString(std::move(error)));
  FailureOr<plan::Plan> given = options.merged(context);
  if (failed(given) || failed(given->verify(context)))
    return std::nullopt;
  // The search is for an exact step; GossipSearch builds on its result.
  options.makeExact();

  PlannerOptions problem;
  problem.ranks = ranksAskedFor(options);
  llvm::Expected<plan::GridText> grid = options.gridOver(*given);
  if (!grid)
    return fail(toString(grid.takeError()));
  if (!grid->axes.empty()) {
    if (grid->axes.size() > kMaxAxes)
      return fail("the search takes grids of at most " + Twine(kMaxAxes) +
                  " axes; merge axes, or pass --search off");
    GridShape &shape = problem.grid.emplace();
    llvm::append_range(shape.names, llvm::make_first_range(grid->axes));
    llvm::append_range(shape.sizes, llvm::make_second_range(grid->axes));
  }
  if (problem.ranks > plan::kMaxRanks)
    return fail("found " + Twine(problem.ranks) + " ranks, expected at most " +
                Twine(plan::kMaxRanks));
  if (!options.machine) {
    problem.worthwhile = kNominalDoubt;
    // Guessed latencies are no reason to leave the ranks unused.
    problem.triesReplication = false;
    problem.knowsMemory = false;
    options.machine = cost::nominalMachine(
        problem.ranks,
        options.forGpus ? cost::DeviceType::cuda : cost::DeviceType::cpu);
  } else if (llvm::any_of(options.machine->groups, [](const auto &group) {
               return !group.kind.curves;
             })) {
    problem.worthwhile = kPresetDoubt;
  }
  if (failed(cost::verifyRanks(context, *options.machine, problem.ranks)))
    return std::nullopt;

  FoundPlan found;
  found.machine = std::make_shared<cost::Machine>(*options.machine);
  found.graph = std::make_shared<StepGraph>(readStep(module, options.ties));
  found.worthwhile = problem.worthwhile;
  problem.constraints = constraintsOf(options, *given, module, *found.graph);
  // Gossip is put on a pipeline only if the user asks for both.
  if (given->changesAlgorithm() && !given->pipeline.hasStages())
    problem.constraints.pipeline.stages = 1;
  if (int64_t(given->devices.size()) != problem.ranks + given->extraRanks())
    problem.constraints.devices.clear();
  const cost::DeviceKind &device = found.machine->groups.front().kind;
  if (auto patterns = patternsOf(given->recompute)) {
    problem.recompute = recomputingOf(module, *patterns, device);
    if (!problem.recompute)
      return std::nullopt;
  }
  std::optional<Savings> savings;
  problem.findSavings = [&] {
    return savings ? *savings : savings.emplace(savingsOf(module, device));
  };

  Trials trials(module, options, lowering, *found.machine);
  Finalists finalists(trials, options, found, [&] {
    return ShortTrials::create(module, options, lowering, *found.machine);
  });
  bool hasStages = given->pipeline.hasStages();
  bool mayChooseDevices = found.machine->groups.size() > 1 &&
                          !given->changesAlgorithm() &&
                          !countsRanks(problem, *found.graph);
  PlanResult onAllDevices;
  if (failed(hasStages ? searchWithStages(module, found, options, problem,
                                          *given, finalists, trials)
                       : searchFreely(module, found, options, problem,
                                      mayChooseDevices, finalists, trials,
                                      onAllDevices)))
    return std::nullopt;
  GossipSearch decentralized(found, hasStages ? found.result : onAllDevices,
                             options, trials, finalists);
  if (!found.result.error.empty())
    return fail(found.result.error);
  if (failed(decentralized.run(*given, context)))
    return std::nullopt;
  // The pipeline verifies the plan too, but cannot blame the search.
  const Candidate &chosen = found.result.chosen;
  if (chosen.scheduledSeconds && !chosen.isExtrapolated &&
      finalists.budgetFor(chosen) > 1)
    trials.verify(chosen);
  // The topology of gossip is chosen after its plan has been scheduled.
  if (options.scheduled && chosen.scheduledSeconds && !chosen.isExtrapolated &&
      !chosen.setup.changesAlgorithm() && trials.knows(chosen))
    *options.scheduled = trials.takeModuleOf(chosen);
  found.simulated = trials.simulated();
  found.simulatedSeconds = trials.seconds();
  if (ShortTrials *shortened = finalists.shortTrials()) {
    found.simulated += shortened->trials().simulated();
    found.simulatedSeconds += shortened->seconds();
  }
  std::chrono::duration<double> all = std::chrono::steady_clock::now() - begin;
  found.searchSeconds = all.count() - found.simulatedSeconds;
  return trials.foundBug() ? std::nullopt : std::optional(std::move(found));
}

std::string describeLeftOut(const PlanResult &result) {
  if (result.leftOut.empty())
    return "";
  SmallVector<std::string> groups;
  for (const LeftOut &each : result.leftOut)
    groups.push_back(
        each.devices.size() == 1
            ? llvm::formatv("device {0} ({1})", each.devices[0], each.device)
                  .str()
            : llvm::formatv("devices {0}-{1} ({2})", each.devices.front(),
                            each.devices.back(), each.device)
                  .str());
  std::string text = "leaves out " + llvm::join(groups, " and ") + ": ";
  const Candidate &all = result.allocations.back();
  if (all.fits)
    text += llvm::formatv("with all devices, a simulated step takes {0:F3} ms "
                          "instead of {1:F3} ms",
                          1e3 * all.seconds(), 1e3 * result.chosen.seconds());
  else
    text += "with all devices, no plan fits in memory";
  size_t ranks = result.chosen.setup.devices.size();
  return llvm::formatv(
      "{0}; the program has {1} rank{2}, and --ranks {3} would "
      "use all devices",
      text, ranks, ranks == 1 ? "" : "s", all.grid->shape().numRanks());
}

} // namespace partita::planner
