//===- PlanOptions.cpp - What a user decides about a plan -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Request/PlanOptions.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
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

/// Returns the grid of the flags or of the plan, which must have `ranks` ranks
/// unless that is 0.
static llvm::Expected<GridText> namedGrid(const std::string &flag,
                                          const Plan &plan, int64_t ranks) {
  if (flag.empty()) {
    if (llvm::Error error =
            checkGrid(plan.grid, plan.grid.axes.empty() ? 0 : ranks))
      return error;
    return plan.grid;
  }
  llvm::Expected<GridText> parsed = parseGrid(flag, ranks);
  if (parsed)
    return parsed;
  return llvm::createStringError("--grid " + flag + ": " +
                                 toString(parsed.takeError()));
}

llvm::Expected<Arrangement> PlanOptions::arrange(const Plan &plan) const {
  bool hasStages = plan.pipeline.hasStages();
  // The size of this shorthand follows from the arrangement.
  bool isOpen = hasStages && grid == "batch";
  llvm::Expected<GridText> named =
      isOpen ? GridText() : namedGrid(grid, plan, hasStages ? 0 : ranks);
  if (!named)
    return named.takeError();
  int64_t count = named->axes.empty() ? ranks : named->numRanks();
  if (!hasStages)
    return Arrangement{*named, count, count, {}};

  if (llvm::is_contained(llvm::make_first_range(named->axes),
                         dist::PipelineAttr::kAxis))
    return llvm::createStringError(
        "the grid has an axis 'pipe', which is the name of the axis that "
        "--pipeline adds; give the grid of one pipeline rank, without it");
  dist::PlanSettings settings = plan;
  auto sizes = llvm::to_vector(llvm::make_second_range(named->axes));
  llvm::Expected<int64_t> widest = settings.pipeline.arrange(ranks, sizes);
  if (!widest)
    return widest.takeError();
  if (llvm::Error error = settings.checkPipeline())
    return error;
  Arrangement made{*named, *widest, 0, settings.pipeline};
  if (isOpen)
    made.grid = {{{"data", *widest}}, GridStyle::batch};
  const std::vector<int64_t> &widths = made.pipeline.widths;
  for (int64_t width : widths)
    made.ranks += *widest / *llvm::max_element(widths) * width;
  if (widths.empty())
    made.ranks = *widest * made.pipeline.numPipeRanks();
  return made;
}

llvm::Expected<GridText> PlanOptions::gridOver(const Plan &plan) const {
  llvm::Expected<Arrangement> arranged = arrange(plan);
  if (!arranged)
    return arranged.takeError();
  return arranged->grid;
}

int64_t PlanOptions::fixedRanks() const {
  if (ranks > 0)
    return ranks;
  Plan plan = merged();
  std::optional<Arrangement> arranged = llvm::expectedToOptional(arrange(plan));
  return arranged &&
                 (!arranged->grid.axes.empty() || !plan.pipeline.widths.empty())
             ? arranged->ranks
             : 0;
}

bool PlanOptions::hasRules() const {
  return !splits.empty() || !syncs.empty() || !planFile.empty() ||
         extraRanks() > 0 || changesAlgorithm() || pipeline.hasStages();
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
  // Stages that no longer have a pipeline rank each are cut again.
  pipeline.stages = pipeline.numStages();
  drop("--pipeline-widths", pipeline.widths);
  if (pipeline.numPipeRanks() > ranks) {
    drop("--stage", pipeline.rules);
    if (pipeline.style || !pipeline.placement.empty())
      dropped.emplace_back("--pipeline-placement");
    dropped.emplace_back("--pipeline");
    pipeline.style.reset();
    pipeline.placement.clear();
    pipeline.stages = ranks;
  }
  if (pipeline.hasStages() &&
      llvm::errorToBool(arrange(merged()).takeError())) {
    if (!llvm::is_contained(dropped, "--pipeline"))
      dropped.emplace_back("--pipeline");
    pipeline = {};
  }
  return dropped;
}

} // namespace partita::plan
