//===- PlanSearch.cpp - The search for a plan, from options ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Constraints from rules and plan files, and the machine where none was given.
//
//===----------------------------------------------------------------------===//

#include "PlanSearch.h"
#include "PlayedPlans.h"
#include "passes/Plan/LayerSplits.h"
#include "passes/Plan/PlanReader.h"
#include "llvm/Support/FormatVariadic.h"

using namespace mlir;
using namespace partita;
using namespace partita::driver;

namespace {

/// Predictions are not better than this where nobody has described the machine,
/// and where devices have figures of data sheets.
constexpr double kNominalDoubt = 0.25, kPresetDoubt = 0.05;
/// Devices of a node, where nobody said.
constexpr int64_t kNominalDevices = 8;

/// What the user has said, in the order in which it counts.
struct Said {
  std::vector<plan::SplitRule> splits;
  std::vector<plan::SyncRule> syncs;
  std::optional<plan::PlanText> file;
};

std::optional<Said> readSaid(const PipelineOptions &pipeline) {
  Said said;
  std::string error;
  for (const std::string &text : pipeline.splits)
    if (auto rule = plan::parseSplitRule(text, error))
      said.splits.push_back(*rule);
  for (const std::string &text : pipeline.syncs)
    if (auto rule = plan::parseSyncRule(text, error))
      said.syncs.push_back(*rule);
  if (pipeline.planFile.empty())
    return said;
  said.file = plan::readPlanFile(
      pipeline.planFile, [&](plan::PlanPosition at, const std::string &text) {
        llvm::errs() << pipeline.planFile << ':' << at.line << ':' << at.column
                     << ": error: " << text << '\n';
      });
  if (!said.file)
    return std::nullopt;
  return said;
}

planner::Constraints constraintsOf(const Said &said, ModuleOp module) {
  std::vector<std::set<std::string>> matches;
  for (const plan::SplitRule &rule : said.splits)
    matches.push_back(
        plan::layersMatching(plan::layersOf(module), rule.pattern));
  planner::Constraints constraints;
  constraints.splitOf =
      [said, matches](
          const planner::Anchor &anchor) -> std::optional<plan::SplitItems> {
    for (auto [rule, layers] : llvm::reverse(llvm::zip(said.splits, matches)))
      if (layers.count(anchor.layer))
        return rule.items;
    if (said.file)
      for (const plan::PlanLayer &layer : said.file->layers)
        if (layer.name == anchor.layer)
          return layer.items;
    return std::nullopt;
  };
  constraints.syncOf =
      [said](const planner::Parameter &parameter,
             llvm::StringRef layer) -> std::optional<dist::SyncMethod> {
    for (const plan::SyncRule &rule : llvm::reverse(said.syncs))
      if (plan::matchesPattern(rule.pattern, parameter.name) ||
          plan::matchesPattern(rule.pattern, layer))
        return rule.choice.method;
    if (said.file)
      for (const plan::PlanParameter &known : said.file->parameters)
        if (known.name == parameter.name && known.sync)
          return known.sync->method;
    return std::nullopt;
  };
  return constraints;
}

/// The grid that was named, where one was.
std::optional<planner::GridShape> gridOf(const PipelineOptions &pipeline,
                                         const Said &said) {
  std::string error;
  std::optional<plan::GridText> text;
  if (!pipeline.grid.empty())
    text = plan::parseGrid(pipeline.grid, pipeline.ranks, error);
  else if (said.file && !said.file->grid.axes.empty())
    text = said.file->grid;
  if (!text)
    return std::nullopt;
  planner::GridShape shape;
  for (const auto &[name, size] : text->axes) {
    shape.names.push_back(name);
    shape.sizes.push_back(size);
  }
  return shape;
}

} // namespace

int64_t partita::driver::ranksAskedFor(const ModelOptions &options) {
  const PipelineOptions &pipeline = options.pipeline;
  if (pipeline.ranks > 0)
    return pipeline.ranks;
  std::string error;
  if (!pipeline.grid.empty())
    if (auto grid = plan::parseGrid(pipeline.grid, 0, error))
      return grid->numRanks();
  if (!pipeline.planFile.empty()) {
    auto file = plan::readPlanFile(
        pipeline.planFile, [](plan::PlanPosition, const std::string &) {});
    if (file && !file->grid.axes.empty())
      return file->grid.numRanks();
  }
  return options.machine ? options.machine->devices() : 1;
}

bool partita::driver::wantsSearch(const ModelOptions &options) {
  if (options.search == "off" || ranksAskedFor(options) < 2)
    return false;
  const PipelineOptions &pipeline = options.pipeline;
  return options.search == "on" ||
         (pipeline.grid.empty() && pipeline.splits.empty() &&
          pipeline.syncs.empty() && pipeline.planFile.empty() &&
          pipeline.servers == 0);
}

cost::Machine partita::driver::machineOf(const ModelOptions &options,
                                         int64_t ranks) {
  if (options.machine)
    return *options.machine;
  cost::Machine machine;
  cost::DeviceGroup group;
  if (options.forGpus) {
    machine.name = "nominal GPUs";
    group.devices = std::min(ranks, kNominalDevices);
    group.nodes = (ranks + group.devices - 1) / group.devices;
    group.kind = *cost::findDeviceKind("a100-80");
    machine.inside = *cost::findLinkKind("nvlink-3");
    machine.between = *cost::findLinkKind("infiniband-100");
  } else {
    machine.name = "nominal cores of one host";
    group.devices = ranks;
    group.kind = *cost::findDeviceKind("cpu-core");
    machine.inside = *cost::findLinkKind("memory");
    machine.between = *cost::findLinkKind("ethernet-1");
  }
  machine.groups.push_back(group);
  return machine;
}

std::optional<FoundPlan>
partita::driver::searchPlan(const ModelOptions &options, ModuleOp module) {
  int64_t ranks = ranksAskedFor(options);
  return searchPlan(options, module, machineOf(options, ranks), ranks);
}

std::optional<FoundPlan>
partita::driver::searchPlan(const ModelOptions &options, ModuleOp module,
                            const cost::Machine &machine, int64_t ranks,
                            llvm::raw_ostream &errors, int plays) {
  std::optional<Said> said = readSaid(options.pipeline);
  if (!said || !hasPlaceFor(machine, ranks, errors))
    return std::nullopt;
  FoundPlan found;
  found.machine = std::make_unique<const cost::Machine>(machine);
  found.graph = std::make_unique<const planner::StepGraph>(
      planner::readStep(module, options.ties));
  planner::PlannerOptions planner;
  planner.ranks = ranks;
  planner.grid = gridOf(options.pipeline, *said);
  planner.constraints = constraintsOf(*said, module);
  planner.bucketBytes = options.pipeline.bucketBytes;
  if (planner.bucketBytes == 0 && said->file)
    planner.bucketBytes = said->file->bucketBytes;
  bool isMeasured =
      llvm::all_of(machine.groups, [](const cost::DeviceGroup &group) {
        return group.kind.curves;
      });
  if (!options.machine)
    planner.worthwhile = kNominalDoubt;
  else if (!isMeasured)
    planner.worthwhile = kPresetDoubt;
  found.worthwhile = planner.worthwhile;
  found.result = planner::planStep(*found.graph, *found.machine, planner);
  if (found.result.error.empty()) {
    playPlans(options, module, plays, found);
    return found;
  }
  errors << "partita: error: " << found.result.error << '\n';
  return std::nullopt;
}

void partita::driver::usePlan(const std::string &planText,
                              PipelineOptions &pipeline) {
  pipeline.planText = planText;
  pipeline.ranks = 0;
  // Rules of the user stay: they win over the plan, which honours them.
  pipeline.grid.clear();
}

std::string partita::driver::describePlan(const FoundPlan &found) {
  const planner::Candidate &chosen = found.result.chosen;
  std::string text =
      llvm::formatv("{0:F3} ms a step simulated on {1}", 1e3 * chosen.seconds(),
                    chosen.grid->shape().text())
          .str();
  if (chosen.name == "data parallel")
    return text + ", samples over all ranks";
  if (const planner::Candidate *baseline = found.result.dataParallel())
    text += llvm::formatv(", {0:F2} times as fast as samples over all ranks",
                          baseline->seconds() / chosen.seconds())
                .str();
  return text;
}

std::string partita::driver::describeIdleRanks(const FoundPlan &found) {
  const planner::PlanResult &result = found.result;
  int64_t ranks = result.chosen.grid->shape().ranks();
  // Samples over all ranks divide all of the work.
  double divided = 0;
  if (const planner::Candidate *baseline = result.dataParallel())
    divided = baseline->estimate.compute;
  if (divided <= 0 || found.graph->batch < ranks ||
      result.chosen.estimate.compute < 1.2 * divided)
    return "";
  bool isIdle = result.chosen.estimate.compute > 0.9 * divided * double(ranks);
  if (isIdle)
    return llvm::formatv(
               "all {0} ranks compute the same, because dividing the work "
               "would take longer than it saves: one rank is as fast; try a "
               "larger batch, or a network with less latency",
               ranks)
        .str();
  return llvm::formatv(
             "ranks compute {0:F1} times what they would if all of the work "
             "were divided, because dividing more of it would take longer "
             "than it saves",
             result.chosen.estimate.compute / divided)
      .str();
}
