//===- Resolve.cpp - From a request to a complete plan --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Plan/Apply/ApplyPlan.h"
#include "passes/Plan/Request/Pins.h"
#include "passes/Plan/Search/DilocoSearch.h"
#include "passes/Plan/Search/Lowered.h"
#include "passes/Plan/Search/Savings.h"
#include "passes/Plan/Search/Selection.h"
#include "passes/Recompute/Recomputation.h"
#include "passes/Simplify/Rewrites.h"

using namespace mlir;

namespace partita::planner {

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
  plan::PlanRequest flags = options;
  if (options.machine && flags.pipeline.rules.empty())
    flags.pipeline = {};
  // Sites are often unequal, and the search gives them their batch shares.
  if (options.machine && options.mixing().spansSites &&
      !options.pipeline.hasStages())
    flags.makeExact();
  return options.search == SearchMode::on || options.allowsGossip ||
         options.allowsDiloco ||
         (options.grid.empty() && !flags.hasRules() &&
          (options.zeroGroup == 0 || options.machine));
}

bool wantsSearch(const SearchOptions &options) {
  return leavesPlanOpen(options) && ranksAskedFor(options) > 1;
}

/// True if the options leave one rank on a known machine to choose its
/// micro-batch or its recomputation, and either may pay.
static bool oneRankNeedsSearch(ModuleOp trained, const SearchOptions &options) {
  bool isDecided = trained->hasAttr(dist::kMicroBatchAttr) &&
                   !options.recompute.empty() &&
                   !llvm::is_contained(options.recompute, recompute::kAuto);
  return options.machine && !isDecided && leavesPlanOpen(options) &&
         ranksAskedFor(options) == 1 &&
         trained.lookupSymbol<func::FuncOp>("step") &&
         !fitsLooseBound(trained, *options.machine);
}

static FailureOr<Resolution> search(ModuleOp trained,
                                    const SearchOptions &options,
                                    const Lowering &lowering) {
  MLIRContext *context = trained.getContext();
  FailureOr<FoundPlan> found = Selection(trained, options, lowering).search();
  if (failed(found))
    return failure();
  if (!found->result.error.empty())
    return emitError(UnknownLoc::get(context), found->result.error);
  FailureOr<plan::Plan> plan =
      options.constrain(found->result.chosen.plan(), context);
  if (failed(plan))
    return failure();
  return Resolution{std::move(*plan), std::move(*found)};
}

static FailureOr<Resolution> keepSplits(ModuleOp trained, SearchOptions options,
                                        const Lowering &lowering) {
  // Without a search one rank is the default, unless a flag needs several.
  if (options.sharesWork() && options.grid.empty())
    options.ranks = ranksAskedFor(options);
  FailureOr<plan::Plan> given = options.toPlan(trained.getContext());
  if (failed(given))
    return failure();
  given->isComplete = true;
  given->rewrites = simplify::rewritesOf(trained);
  return Selection(trained, options, lowering).complete(*given);
}

/// True if `plan` gives the layers of `rules` the splits that those ask for.
static bool agrees(ModuleOp trained, const plan::Plan &plan,
                   ArrayRef<plan::SplitRule> rules) {
  Lowered copy{trained.clone()};
  copy.run([&](OpPassManager &manager) {
    plan::applySplits(*copy.module, manager, plan);
  });
  return copy.error.empty() && plan::obeys(*copy.module, rules);
}

/// Makes the search stay on a grid that has the axes of the rules: that of the
/// plan `unpinned`, which the user has seen, or else the one of --ranks.
static void fixGridOfRules(SearchOptions &options, const plan::Plan *unpinned) {
  std::set<std::string> axes;
  for (const plan::SplitRule &rule : options.splits)
    for (const plan::SplitItem &item : rule.items)
      axes.insert(item.axes.begin(), item.axes.end());
  if (axes.empty() || !options.grid.empty() || options.givenPlan())
    return;
  plan::Plan layout;
  if (unpinned) {
    layout.grid.axes = unpinned->grid.axes;
    layout.devices = unpinned->devices;
    layout.pipeline = unpinned->pipeline;
    layout.pipeline.firstLayers.clear();
  }
  bool hasAxes = llvm::all_of(axes, [&](const std::string &axis) {
    return llvm::is_contained(llvm::make_first_range(layout.grid.axes), axis);
  });
  if (axes.size() == 1 && axes.count("data") && !hasAxes &&
      !options.pipeline.hasStages() && options.zeroGroup == 0) {
    options.grid = "data=" + std::to_string(ranksAskedFor(options));
  } else if (unpinned) {
    // Where an axis is missing, the error then lists those of this grid.
    options.planText = plan::planAsJson(layout);
    options.ranks = 0;
  }
}

/// A rule narrows the search and brings a grid with it, but one that only
/// confirms a choice must not change the others. So the options are first
/// resolved without their rules, and that plan stands if it obeys them.
static FailureOr<Resolution> resolveWithRules(ModuleOp trained,
                                              SearchOptions options,
                                              const Lowering &lowering,
                                              bool isSearched) {
  SearchOptions without = options;
  without.splits.clear();
  OwningOpRef<ModuleOp> copy;
  if (options.splits.front().isInIr) {
    copy = trained.clone();
    copy->walk([](mlir::Operation *op) { op->removeAttr(dist::kSplitAttr); });
  }
  ModuleOp plain = copy ? *copy : trained;
  std::optional<Resolution> unpinned;
  std::vector<Diagnostic> said;
  {
    // The second attempt reports whatever is wrong with the options.
    ScopedDiagnosticHandler collect(
        trained.getContext(),
        [&](Diagnostic &each) { said.push_back(std::move(each)); });
    if (isSearched && (!copy || options.grid.empty()))
      unpinned = search(plain, without, lowering);
    // On a given grid or plan, rules change only their own layers anyway.
    else if (!isSearched && options.grid.empty() && !options.givenPlan() &&
             !copy)
      if (std::optional<plan::Plan> plan = without.toPlan(trained.getContext());
          plan && agrees(plain, *plan, options.splits))
        unpinned = keepSplits(plain, without, lowering);
  }
  // Splits in the IR stay there, so the plan must be made around them.
  if (unpinned && !copy && agrees(plain, unpinned->plan, options.splits)) {
    for (Diagnostic &each : said)
      trained.getContext()->getDiagEngine().emit(std::move(each));
    return std::move(*unpinned);
  }
  if (options.scheduled)
    *options.scheduled = nullptr;
  if (!isSearched)
    return keepSplits(trained, options, lowering);
  options.search = SearchMode::on;
  fixGridOfRules(options, unpinned ? &unpinned->plan : nullptr);
  return search(trained, options, lowering);
}

FailureOr<Resolution> resolvePlan(ModuleOp trained, SearchOptions options,
                                  const Lowering &lowering) {
  if (options.decisions && options.decisions->isComplete)
    return Resolution{*options.decisions};
  if (!options.machine)
    if (llvm::Error error = cost::machineOf(trained).moveInto(options.machine))
      return emitError(trained.getLoc(), toString(std::move(error)));
  bool isSearched =
      wantsSearch(options) || oneRankNeedsSearch(trained, options);
  completeDiloco(options, isSearched);
  // Splits in the IR are rules too, but do not turn the search off.
  std::vector<plan::SplitRule> inIr = plan::rulesInIr(trained);
  options.splits.insert(options.splits.begin(), inIr.begin(), inIr.end());
  FailureOr<Resolution> resolved =
      !options.splits.empty()
          ? resolveWithRules(trained, options, lowering, isSearched)
      : isSearched ? search(trained, options, lowering)
                   : keepSplits(trained, options, lowering);
  if (succeeded(resolved))
    resolved->plan.isComplete = true;
  return resolved;
}

} // namespace partita::planner
