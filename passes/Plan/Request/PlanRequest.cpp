//===- PlanRequest.cpp - What a user decides about a plan -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Request/PlanRequest.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/NameIndex.h"
#include "dialects/Partita/MessageLimit.h"
#include "passes/Recompute/Recomputation.h"
#include "llvm/ADT/StringSet.h"

using namespace mlir;

namespace partita::plan {

int64_t ranksOfPipeline(const dist::PipelineChoice &pipeline, int64_t widest) {
  if (pipeline.widths.empty())
    return widest * pipeline.numPipeRanks();
  int64_t ranks = 0;
  for (int64_t width : pipeline.widths)
    ranks += widest / *llvm::max_element(pipeline.widths) * width;
  return ranks;
}

llvm::Error PlanRequest::addSplit(StringRef text) {
  llvm::Expected<SplitRule> rule = parseSplitRule(text);
  if (rule)
    splits.push_back(*rule);
  return rule.takeError();
}

llvm::Error PlanRequest::addSync(StringRef text) {
  llvm::Expected<SyncRule> rule = parseSyncRule(text);
  if (rule && rule->choice.gossip)
    gossip = rule->choice.gossip;
  else if (rule)
    syncs.push_back(*rule);
  return rule.takeError();
}

std::optional<Plan> PlanRequest::givenPlan(PlanReport report) const {
  if (decisions)
    return *decisions;
  if (!planText.empty())
    return parsePlan(planText, report);
  if (planFile.empty())
    return std::nullopt;
  if (loaded->path != planFile) {
    *loaded = {planFile, {}, {}};
    loaded->plan =
        readPlanFile(planFile, [&](PlanPosition at, const std::string &text) {
          loaded->findings.emplace_back(at, text);
        });
  }
  for (const auto &[at, text] : loaded->findings)
    report(at, text);
  return loaded->plan;
}

/// Returns the degrees of a layout. Without pp, --pipeline says it.
static Degrees degreesOf(const PlanRequest &flags) {
  Degrees degrees = flags.layout.value_or(Degrees());
  if (degrees.pp == 1 && flags.pipeline.hasStages())
    degrees.pp = flags.pipeline.numPipeRanks();
  return degrees;
}

/// Returns the settings of the flags, with those that their layout implies.
static dist::PlanSettings settingsOf(const PlanRequest &flags) {
  dist::PlanSettings settings = flags;
  if (!flags.layout)
    return settings;
  Degrees degrees = llvm::expectedToOptional(degreesOf(flags).on(flags.ranks))
                        .value_or(degreesOf(flags));
  if (!settings.zero && degrees.fsdp > 1)
    settings.zero = 3;
  if (settings.zeroGroup == 0)
    settings.zeroGroup = degrees.zeroGroup();
  dist::PipelineChoice &pipeline = settings.pipeline;
  if (degrees.pp > 1 && pipeline.stages == 0 && pipeline.placement.empty()) {
    dist::PlacementStyle style =
        pipeline.style.value_or(dist::PlacementStyle::linear);
    pipeline.stages = style == dist::PlacementStyle::linear ? degrees.pp
                      : style == dist::PlacementStyle::ends ? degrees.pp + 1
                                                            : 2 * degrees.pp;
  }
  return settings;
}

static Plan merge(const PlanRequest &request, Plan plan) {
  dist::PlanSettings flags = settingsOf(request);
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
  if (settings.offloadsAsNeeded())
    settings.offload.clear();
  plan.overrideWith(settings);
  plan.hasExactBuckets |= flags.bucketBytes > 0;
  plan.flags = flags;
  auto textOf = [](const auto &rule) { return StringRef(rule.text); };
  plan.splitRules = nn::lastOfEqualRules(request.splits, textOf);
  plan.syncRules = nn::lastOfEqualRules(request.syncs, textOf);
  plan.file = request.planFile;
  return plan;
}

Plan PlanRequest::merged() const {
  return merge(*this, givenPlan().value_or(Plan()));
}

FailureOr<Plan> PlanRequest::merged(MLIRContext *context) const {
  bool isSound = true;
  MessageLimit errors;
  Plan plan =
      givenPlan([&](PlanPosition at, const std::string &text) {
        if (errors.admit())
          emitError(FileLineColLoc::get(context, planFile, at.line, at.column),
                    text);
        isSound = false;
      }).value_or(Plan());
  errors.reportRest(UnknownLoc::get(context));
  if (!isSound)
    return failure();
  plan = merge(*this, std::move(plan));
  if (!decisions && !plan.gridWarning.empty())
    emitWarning(plan.locate(context, plan.gridPosition), plan.gridWarning);
  return plan;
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

static llvm::Expected<Arrangement> arrangeLayout(const PlanRequest &flags,
                                                 const Plan &plan) {
  auto fail = [&](const Twine &text) {
    return llvm::createStringError(flags.gridFlag() + ": " + text);
  };
  if (!flags.grid.empty() || !flags.pipeline.widths.empty())
    return fail(Twine("it gives the grid of every pipeline rank; leave out ") +
                (flags.grid.empty() ? "--pipeline-widths" : "--grid"));
  llvm::Expected<Degrees> degrees = degreesOf(flags).on(flags.ranks);
  if (!degrees)
    return fail(toString(degrees.takeError()));
  if (int64_t count = plan.pipeline.numPipeRanks();
      plan.pipeline.placement.empty() ? count < degrees->pp
                                      : count != degrees->pp)
    return fail("the stages take " + Twine(count) + " pipeline ranks; make " +
                "--pipeline and --pipeline-placement agree with pp");

  // From here on, the degrees are an ordinary grid.
  PlanRequest plain;
  plain.ranks = degrees->leastRanks();
  Plan onGrid;
  onGrid.overrideWith(plan);
  onGrid.grid = degrees->grid();
  return plain.arrange(onGrid);
}

llvm::Expected<Arrangement> PlanRequest::arrange(const Plan &plan) const {
  if (layout)
    return arrangeLayout(*this, plan);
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
  Arrangement made{*named, *widest, ranksOfPipeline(settings.pipeline, *widest),
                   settings.pipeline};
  if (isOpen)
    made.grid = {{{"data", *widest}}, {AxisRole::batch}};
  return made;
}

llvm::Expected<GridText> PlanRequest::gridOver(const Plan &plan) const {
  llvm::Expected<Arrangement> arranged = arrange(plan);
  if (!arranged)
    return arranged.takeError();
  return arranged->grid;
}

/// ZeRO groups are the last axes of a grid. An axis in which a group begins
/// therefore becomes two, and whatever was sharded over it is sharded over
/// both.
static void divideAxisAtGroups(Plan &plan) {
  GridText &grid = plan.grid;
  auto addOuter = [&](SplitItems &items) {
    const std::string &outer = grid.axes[*grid.divided].first,
                      &inner = grid.axes[*grid.divided + 1].first;
    for (SplitItem &item : items)
      if (auto at = llvm::find(item.axes, inner);
          at != item.axes.end() && !llvm::is_contained(item.axes, outer))
        item.axes.insert(at, outer);
  };

  int64_t left = plan.zeroGroup;
  size_t place = grid.axes.size();
  while (place > 0 && left > 1 && left % grid.axes[place - 1].second == 0)
    left /= grid.axes[--place].second;
  // The splits that the IR has would keep their axes.
  if (place > 0 && left > 1 && grid.axes[--place].second % left == 0 &&
      llvm::none_of(plan.splitRules, std::mem_fn(&SplitRule::isInIr))) {
    std::string outer = "node";
    while (llvm::is_contained(llvm::make_first_range(grid.axes), outer))
      outer += '_';
    int64_t groups = std::exchange(grid.axes[place].second, left) / left;
    grid.axes.emplace(grid.axes.begin() + ptrdiff_t(place), outer, groups);
    if (!grid.roles.empty())
      grid.roles.insert(grid.roles.begin() + ptrdiff_t(place),
                        AxisRole(grid.roles[place]));
    grid.divided = place;
    for (PlanLayer &layer : plan.layers)
      addOuter(layer.items);
  }
  for (SplitRule &rule : plan.splitRules)
    if (grid.divided)
      addOuter(rule.items);
}

FailureOr<Plan> PlanRequest::toPlan(MLIRContext *context) const {
  FailureOr<Plan> plan = merged(context);
  // The grid of the flags is checked even if the file has faults.
  if (failed(plan) && grid.empty())
    return failure();
  auto fail = [&](const Twine &text) {
    return emitError(UnknownLoc::get(context), text);
  };
  llvm::Expected<Arrangement> arranged = arrange(failed(plan) ? Plan() : *plan);
  if (!arranged)
    return fail(toString(arranged.takeError()));
  if (failed(plan))
    return failure();
  if (plan->pipeline.hasStages())
    plan->pipeline = arranged->pipeline;
  plan->grid = arranged->grid;
  plan->gridRanks = std::max<int64_t>(arranged->gridRanks, 1);
  plan->gridFlag = hasGrid() ? gridFlag() : "--ranks " + std::to_string(ranks);
  divideAxisAtGroups(*plan);
  bool namesLayers =
      decisions || !splits.empty() || !planFile.empty() || !planText.empty();
  if (!plan->grid.axes.empty() || !namesLayers)
    return plan;
  // The layers that nobody has named are data parallel.
  if (arranged->gridRanks <= 0)
    return fail("there is no grid to split over; give --grid such as "
                "pr=2,pc=2, or --ranks");
  plan->grid = {{{"data", plan->gridRanks}}, {AxisRole::batch}};
  // As without any rule, ZeRO groups are the last axis.
  if (int64_t group = zeroGroup;
      group > 1 && group < plan->gridRanks && plan->gridRanks % group == 0)
    plan->grid = {{{"node", plan->gridRanks / group}, {"data", group}},
                  {AxisRole::batch, AxisRole::batch}};
  if (llvm::Error error = checkGrid(plan->grid, plan->gridRanks))
    return fail(toString(std::move(error)));
  return plan;
}

FailureOr<Plan> PlanRequest::constrain(Plan chosen,
                                       MLIRContext *context) const {
  // The search has obeyed the file, but lists only the layers that it decides.
  if (std::optional<Plan> file = decisions ? std::nullopt : givenPlan()) {
    llvm::StringSet<> listed;
    for (const PlanLayer &layer : chosen.layers)
      listed.insert(layer.name);
    llvm::erase_if(file->layers, [&](const PlanLayer &layer) {
      return listed.contains(layer.name);
    });
    chosen.layers.insert(chosen.layers.begin(), file->layers.begin(),
                         file->layers.end());
  }
  PlanRequest decided = *this;
  decided.usePlan(std::move(chosen));
  return decided.toPlan(context);
}

int64_t PlanRequest::exactBucketBytes() const {
  Plan plan = merged();
  return plan.hasExactBuckets ? plan.bucketBytes : 0;
}

int64_t PlanRequest::fixedRanks() const {
  if (ranks > 0)
    return ranks;
  if (layout)
    return layout->isOpen() ? 0 : leastRanks();
  Plan plan = merged();
  std::optional<Arrangement> arranged = llvm::expectedToOptional(arrange(plan));
  return arranged &&
                 (!arranged->grid.axes.empty() || !plan.pipeline.widths.empty())
             ? arranged->ranks
             : 0;
}

int64_t PlanRequest::leastRanks() const {
  return layout ? degreesOf(*this).leastRanks()
                : merged().pipeline.numPipeRanks();
}

bool PlanRequest::hasRules() const {
  return !splits.empty() || !syncs.empty() || !planFile.empty() ||
         extraRanks() > 0 || changesAlgorithm() ||
         settingsOf(*this).pipeline.hasStages();
}

bool PlanRequest::sharesWork() const {
  return needsSeveralRanks() || layout ||
         llvm::any_of(syncs, [](const SyncRule &rule) {
           return dist::definitionOf(rule.choice.method).shardsReplicas();
         });
}

std::vector<std::string> PlanRequest::shrinkTo(int64_t slots) {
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
  // A layout that leaves a degree open still suits a multiple of the others.
  if (layout && llvm::errorToBool(arrange(merged()).takeError())) {
    dropped.emplace_back("--layout");
    layout.reset();
  }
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
