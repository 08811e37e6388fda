//===- PlanOptions.cpp - What a user decides about a plan -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/PlanOptions.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "passes/Plan/Passes.h"
#include "passes/Recompute/Passes.h"
#include "passes/Recompute/Recomputation.h"

using namespace mlir;

namespace partita::plan {

llvm::Error PlanOptions::addSplit(StringRef text) {
  llvm::Expected<SplitRule> rule = parseSplitRule(text);
  if (rule)
    splits.push_back(*rule);
  return rule.takeError();
}

llvm::Error PlanOptions::addSync(StringRef text) {
  llvm::Expected<SyncRule> rule = parseSyncRule(text);
  if (rule && rule->choice.gossip)
    gossip = rule->choice.gossip;
  else if (rule)
    syncs.push_back(*rule);
  return rule.takeError();
}

std::optional<Plan> PlanOptions::givenPlan(PlanReport report) const {
  if (decisions)
    return *decisions;
  if (!planText.empty())
    return parsePlan(planText, report);
  return planFile.empty() ? std::nullopt : readPlanFile(planFile, report);
}

static Plan merge(const PlanOptions &flags, Plan plan) {
  // In a plan, stage 0 is the same as none. The flag --zero, however, also
  // replaces the methods that the plan gives to single parameters.
  if (plan.zero == 0)
    plan.zero.reset();
  for (PlanParameter &parameter : plan.parameters)
    if (flags.zero > 0)
      parameter.sync.reset();
    else if (flags.zero && parameter.sync &&
             dist::zeroStageOf(parameter.sync->method) > 0)
      parameter.sync = SyncChoice();
  // "auto" leaves the choice to the plan, if that has made one.
  dist::PlanSettings settings = flags;
  if (!plan.recompute.empty())
    llvm::erase(settings.recompute, recompute::kAuto);
  plan.overrideWith(settings);
  return plan;
}

Plan PlanOptions::merged() const {
  return merge(*this, givenPlan().value_or(Plan()));
}

FailureOr<Plan> PlanOptions::merged(MLIRContext *context) const {
  bool isSound = true;
  Plan plan = givenPlan([&](PlanPosition at, const std::string &text) {
                emitError(locate(context, at), text);
                isSound = false;
              }).value_or(Plan());
  if (!isSound)
    return failure();
  if (!decisions && !plan.gridWarning.empty())
    emitWarning(locate(context, plan.gridPosition), plan.gridWarning);
  return merge(*this, std::move(plan));
}

llvm::Expected<GridText> PlanOptions::gridOver(const Plan &plan) const {
  if (grid.empty()) {
    if (llvm::Error error =
            checkGrid(plan.grid, plan.grid.axes.empty() ? 0 : ranks))
      return error;
    return plan.grid;
  }
  llvm::Expected<GridText> parsed = parseGrid(grid, ranks);
  if (parsed)
    return parsed;
  return llvm::createStringError("--grid " + grid + ": " +
                                 toString(parsed.takeError()));
}

bool PlanOptions::hasRules() const {
  return !splits.empty() || !syncs.empty() || !planFile.empty() ||
         extraRanks() > 0 || changesAlgorithm();
}

bool PlanOptions::sharesWork() const {
  return needsSeveralRanks() || llvm::any_of(syncs, [](const SyncRule &rule) {
           return dist::definitionOf(rule.choice.method).shardsReplicas();
         });
}

std::vector<std::string> PlanOptions::shrinkTo(int64_t slots) {
  decisions = nullptr;
  // Accumulation stays, as memory only gets scarcer.
  microBatch = merged().microBatch;
  if (!microBatch.empty())
    microBatch = {*llvm::min_element(microBatch)};
  servers = std::min(servers, slots / 2);
  ranks = slots - servers;
  std::vector<std::string> dropped;
  auto drop = [&](const char *flag, auto &value) {
    if (!value.empty())
      dropped.emplace_back(flag);
    value.clear();
  };
  drop("--grid", grid);
  drop("--split", splits);
  drop("--plan", planFile);
  drop("--state-shares", stateShares);
  if (zeroGroup > 0 && ranks % zeroGroup != 0) {
    dropped.emplace_back("--zero-group");
    zeroGroup = 0;
  }
  return dropped;
}

void addPlanPasses(OpPassManager &manager, const PlanOptions &options) {
  if (options.decisions || !options.grid.empty() || !options.splits.empty() ||
      !options.planFile.empty())
    manager.addPass(createAssignSplits(options));
  // Reductions and point-wise operations say how their shards are reduced.
  manager.addPass(createExpandCoupled());
  // Whatever nobody chose follows its operands.
  PropagateSplitsOptions propagate;
  propagate.ranks = std::max<int64_t>(options.ranks, 1);
  propagate.group = options.zeroGroup;
  manager.addPass(createPropagateSplits(propagate));
  // The scheduler takes --bucket-size itself and keeps to it exactly, whereas
  // it may vary the size that a plan has recorded.
  PlanOptions recorded = options;
  recorded.bucketBytes = 0;
  manager.addPass(createChooseSync(recorded));
  std::vector<std::string> patterns = options.merged().recompute;
  llvm::erase(patterns, recompute::kAuto);
  if (!patterns.empty())
    manager.addPass(createChooseRecomputation({patterns}));
}

} // namespace partita::plan
