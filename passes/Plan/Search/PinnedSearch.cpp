//===- PinnedSearch.cpp - Plans under --split rules -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/PinnedSearch.h"
#include "dialects/Partita/HiddenDiagnostics.h"
#include "passes/Plan/Apply/ApplyPlan.h"
#include "passes/Plan/Request/Pins.h"
#include "passes/Plan/Search/Lowered.h"
#include "passes/Plan/Search/Resolve.h"
#include "passes/Plan/Search/Tuning.h"

using namespace mlir;

namespace partita::planner {

namespace {

/// Holds back the diagnostics and the scheduled step of an attempt whose result
/// may not be used.
class Attempt {
public:
  Attempt(MLIRContext *context, SearchOptions options,
          function_ref<FailureOr<Resolution>(const SearchOptions &)> resolve)
      : context(context), receiver(options.scheduled) {
    if (receiver)
      options.scheduled = &scheduled;
    ScopedDiagnosticHandler hold(
        context, [&](Diagnostic &each) { said.push_back(std::move(each)); });
    result = resolve(options);
  }

  /// Returns the result, after the diagnostics.
  FailureOr<Resolution> use() {
    for (Diagnostic &each : said)
      context->getDiagEngine().emit(std::move(each));
    if (!result)
      return failure();
    if (receiver)
      *receiver = std::move(scheduled);
    return std::move(*result);
  }

  /// Returns the simulated step, or infinity if no trial has shown that it
  /// fits.
  double seconds() const {
    if (!result || !result->found || !result->found->result.chosen.fits)
      return HUGE_VAL;
    return result->found->result.chosen.scheduledSeconds.value_or(HUGE_VAL);
  }

  std::optional<Resolution> result;

private:
  MLIRContext *context;
  std::vector<Diagnostic> said;
  OwningOpRef<ModuleOp> scheduled, *receiver;
};

} // namespace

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
  if (axes.empty() || options.hasGrid() || options.givenPlan())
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

void dropObeyedRules(ModuleOp trained, SearchOptions &options) {
  // The attempt that counts reports whatever is wrong with the options.
  const HideDiagnostics hidden(trained.getContext());
  // Each attempt plans the whole model, so only the last few rules are tried
  // alone. The others are tried all at once, and by bisection if that fails.
  constexpr size_t kTriedAlone = 4;
  size_t left = llvm::count_if(
      options.splits, [](const plan::SplitRule &rule) { return !rule.isInIr; });
  size_t dropped = 0;
  bool hasFailed = false;
  while (left > 0) {
    size_t count = dropped < kTriedAlone ? 1
                   : hasFailed           ? (left + 1) / 2
                                         : left;
    SearchOptions without = options;
    without.splits.resize(options.splits.size() - count);
    std::optional<plan::Plan> plan = without.toPlan(trained.getContext());
    if (plan &&
        agrees(trained, *plan, ArrayRef(options.splits).take_back(count))) {
      options.splits = std::move(without.splits);
      dropped += count;
      left -= count;
    } else {
      // One of these rules must stay, and with it all earlier ones.
      left = count - 1;
      hasFailed = true;
    }
  }
}

/// Simulates `unpinned` with the rules of `options` applied to it.
static FailureOr<Resolution> applyRules(ModuleOp trained, SearchOptions options,
                                        plan::Plan unpinned,
                                        const Lowering &lowering) {
  options.usePlan(std::move(unpinned));
  options.explains = true;
  FailureOr<Resolution> resolved = keepSplits(trained, options, lowering);
  if (succeeded(resolved) && resolved->found) {
    Candidate &chosen = resolved->found->result.chosen;
    chosen.kind = PlanKind::pinnedAfterSearch;
    chosen.name = nameOf(chosen.kind, chosen.grid->shape());
  }
  return resolved;
}

/// The baselines of a search obey the rules too, so they are not what their
/// names stand for.
static void markAsPinned(PlanResult &result) {
  auto mark = [](Candidate &plan) {
    plan.name += " with pins";
    plan.hasPins = true;
  };
  llvm::for_each(result.baselines, mark);
  if (result.chosen.isDataParallel())
    mark(result.chosen);
}

FailureOr<Resolution> searchAroundRules(ModuleOp trained, SearchOptions options,
                                        const Lowering &lowering) {
  MLIRContext *context = trained.getContext();
  options.search = SearchMode::on;
  bool isEdited = options.splits.front().isInIr;
  OwningOpRef<ModuleOp> copy;
  if (isEdited) {
    copy = trained.clone();
    copy->walk([](mlir::Operation *op) { op->removeAttr(dist::kSplitAttr); });
  }
  SearchOptions without = options;
  without.splits.clear();
  Attempt unpinned(context, without, [&](const SearchOptions &own) {
    return searchSplits(isEdited ? *copy : trained, own, lowering);
  });
  const plan::Plan *plan = unpinned.result ? &unpinned.result->plan : nullptr;
  if (plan && !isEdited && agrees(trained, *plan, options.splits))
    return unpinned.use();

  Attempt applied(context, options, [&](const SearchOptions &own) {
    return plan ? applyRules(trained, own, *plan, lowering)
                : FailureOr<Resolution>();
  });
  fixGridOfRules(options, plan);
  Attempt searched(context, options, [&](const SearchOptions &own) {
    return searchSplits(trained, own, lowering);
  });
  // As for any other feature, a change of the other choices has to pay.
  if (applied.seconds() < HUGE_VAL &&
      (1 + Tuning::kFeature) * searched.seconds() >= applied.seconds())
    return applied.use();
  if (searched.result)
    markAsPinned(searched.result->found->result);
  return searched.use();
}

} // namespace partita::planner
