//===- Resolve.cpp - From a request to a complete plan --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "passes/Analysis/Calibration/MachineFile.h"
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
  return options.search == SearchMode::on || options.allowsGossip ||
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

/// True if a fallback may give a plan that fits, or a faster one than that of
/// `result`.
static bool mayHelp(const dist::PlanSettings &fallback,
                    const PlanResult &result) {
  const Candidate &plan = result.chosen;
  if (!result.error.empty())
    return fallback.rowSlice == 0 || !overflowsWithState(plan) ||
           (result.withStages && !overflowsWithState(*result.withStages));
  // Offloading can only save what a plan pays for memory by waiting or by
  // computing twice.
  constexpr double kBusy = 0.9;
  return fallback.rowSlice == 0 && result.isShortOfMemory &&
         (!plan.setup.recompute.empty() ||
          busySecondsOf(plan) < kBusy * plan.seconds());
}

/// Searches without fallbacks, and again with each one that may help.
static FailureOr<FoundPlan> searchWithFallbacks(ModuleOp trained,
                                                const SearchOptions &options,
                                                const Lowering &lowering) {
  // Pinning a host's memory must be worth this factor.
  constexpr double kLeastGain = 1.02;
  FailureOr<FoundPlan> best = Selection(trained, options, lowering).search();
  if (failed(best))
    return failure();
  for (const dist::PlanSettings &fallback : fallbacksOf(trained, options)) {
    if (!mayHelp(fallback, best->result))
      break;
    const Candidate *rival =
        best->result.error.empty() ? &best->result.chosen : nullptr;
    OwningOpRef<ModuleOp> scheduled;
    SearchOptions own = options;
    own.scheduled = &scheduled;
    FailureOr<FoundPlan> next =
        Selection(trained, own, lowering).search(fallback, rival);
    if (failed(next))
      return failure();
    next->result.isShortOfMemory = true;
    const Candidate &plan = next->result.chosen;
    if (!rival || (next->result.error.empty() && plan.host.bytes > 0 &&
                   kLeastGain * plan.seconds() < rival->seconds())) {
      std::swap(*best, *next);
      if (options.scheduled)
        *options.scheduled = std::move(scheduled);
    }
    best->simulated += next->simulated;
    best->simulatedSeconds += next->simulatedSeconds;
    best->searchSeconds += next->searchSeconds;
  }
  if (!best->result.error.empty())
    return emitError(UnknownLoc::get(trained.getContext()), best->result.error);
  return best;
}

static FailureOr<Resolution> search(ModuleOp trained,
                                    const SearchOptions &options,
                                    const Lowering &lowering) {
  MLIRContext *context = trained.getContext();
  FailureOr<FoundPlan> found = searchWithFallbacks(trained, options, lowering);
  if (failed(found))
    return failure();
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
  // A plan file has made these choices, unless the flag opens them again.
  std::vector<dist::PlanSettings> ways(1);
  if (!options.decisions &&
      (options.planFile.empty() || options.offloadsAsNeeded()))
    llvm::append_range(ways, fallbacksOf(trained, options));
  if (given->recompute.empty() || given->recompute.back() == recompute::kOff)
    llvm::erase_if(ways, [](const auto &way) { return way.rowSlice > 0; });
  for (const dist::PlanSettings *way = ways.data();; ++way) {
    given->overrideWith(*way);
    bool hasFallback = way != &ways.back();
    Selection selection(trained, options, lowering);
    FailureOr<Resolution> resolved = selection.complete(*given, hasFallback);
    if (failed(resolved))
      return failure();
    if (hasFallback && selection.overflows())
      continue;
    if (way != ways.data())
      resolved->savings +=
          (resolved->savings.empty() ? "" : ", ") + way->describeSavings();
    return resolved;
  }
}

FailureOr<Resolution> resolvePlan(ModuleOp trained, SearchOptions options,
                                  const Lowering &lowering) {
  if (options.decisions && options.decisions->isComplete)
    return Resolution{*options.decisions};
  if (!options.machine)
    if (llvm::Error error = cost::machineOf(trained).moveInto(options.machine))
      return emitError(trained.getLoc(), toString(std::move(error)));
  FailureOr<Resolution> resolved =
      wantsSearch(options) || oneRankNeedsSearch(trained, options)
          ? search(trained, options, lowering)
          : keepSplits(trained, options, lowering);
  if (succeeded(resolved))
    resolved->plan.isComplete = true;
  return resolved;
}

} // namespace partita::planner
