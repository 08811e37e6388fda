//===- Explainer.cpp - a layer's split against its rivals -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Plans/Explainer.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "passes/Plan/Request/Pins.h"
#include "runtime/text/Quantity.h"
#include "tools/frontend/Diagnostics.h"
#include "tools/reports/Plans/PlanFile.h"
#include "llvm/Support/FormatVariadic.h"
#include <cmath>

using namespace mlir;

namespace partita::sweep {

namespace {

/// So many rivals of a layer are lowered.
constexpr int64_t kRivals = 3;

/// Returns an empty layer if the plan phase has left none of this name.
PlannedLayer layerNamed(StringRef name, ArrayRef<PlannedLayer> layers) {
  const auto *found = llvm::find_if(layers, [&](const PlannedLayer &each) {
    return each.name == name && each.kind != PlannedLayer::Kind::input;
  });
  return found == layers.end() ? PlannedLayer() : *found;
}

llvm::StringSet<> parametersOf(const PlannedLayer &layer) {
  return llvm::StringSet<>(layer.parameters);
}

/// Returns the methods other than `own`. Of those that give the same program,
/// as zero1 and parameter_server do without servers, only the first counts.
SmallVector<dist::SyncMethod> rivalMethodsOf(dist::SyncMethod own,
                                             bool hasServers) {
  auto keyOf = [&](const dist::SyncDefinition &method) {
    dist::Placements where = method.placements(hasServers);
    return std::tuple(where.value, where.gradient, where.state,
                      method.reducesGradient());
  };
  std::set known = {keyOf(dist::definitionOf(own))};
  SmallVector<dist::SyncMethod> rivals;
  for (const dist::SyncDefinition *method : dist::syncDefinitions())
    if (known.insert(keyOf(*method)).second)
      rivals.push_back(method->method);
  return rivals;
}

bool comesBefore(const SplitOutcome &a, const SplitOutcome &b) {
  if (a.kind != b.kind)
    return a.kind < b.kind;
  return a.kind == SplitOutcome::Kind::simulated && a.seconds < b.seconds;
}

double largestArenaOf(ModuleOp scheduled) {
  double most = 0;
  for (auto classOp : scheduled.getOps<spmd::ClassOp>())
    most = std::max(most, double(classOp.getArenaBytes().value_or(0)));
  return most;
}

/// Returns which memory a scheduled program overflows, or "".
std::string describeOverflow(ModuleOp module, const cost::Machine &machine) {
  if (phaseOf(module) != Phase::schedule)
    return "";
  if (auto overflows = cost::overflowsOf(module, machine); !overflows.empty())
    return llvm::formatv("a rank needs {0}, and its device ({1}) has {2}",
                         formatBytes(overflows.front().bytes),
                         overflows.front().device->name,
                         formatBytes(overflows.front().room()));
  cost::HostUse host = cost::fullestHostOf(module, machine);
  if (host.fits())
    return "";
  return llvm::formatv("node {0} offloads {1}, and its host has {2} for that",
                       host.node, formatBytes(host.bytes),
                       formatBytes(host.capacity));
}

/// Counts for a layer the collectives of other layers that its split causes,
/// which are those that not all simulated splits have.
void adoptCausedCollectives(std::vector<SplitOutcome> &splits) {
  auto isCommon = [&](const LayerCollective &collective) {
    return llvm::all_of(splits, [&](const SplitOutcome &split) {
      return split.kind != SplitOutcome::Kind::simulated ||
             llvm::any_of(split.cost.elsewhere, [&](const auto &other) {
               return other.isAlike(collective) &&
                      other.count == collective.count &&
                      std::abs(other.bytes - collective.bytes) < 1;
             });
    });
  };
  for (SplitOutcome &split : splits)
    llvm::copy_if(split.cost.elsewhere,
                  std::back_inserter(split.cost.collectives),
                  std::not_fn(isCommon));
}

} // namespace

LogicalResult Explainer::simulate(SimulatedProgram &made) const {
  made.classes = cost::simulationOf(*made.module, machine, options.jitter);
  made.simulation = cost::simulate(made.classes);
  if (made.simulation.error.empty())
    return success();
  return emitError(UnknownLoc::get(made.module->getContext()),
                   made.simulation.error);
}

/// Sets `kept` and `keepingFlags`, unless only a plan file can say what the
/// compiler has chosen. Flags are better: the file of a given plan also pins
/// the operations that would follow a rival's split.
bool Explainer::keepByFlags() {
  kept = resolved.plan;
  plan::Plan asked = options.merged();
  dist::PlanSettings zeroAlone;
  zeroAlone.zero = kept.zero;
  bool hasChosenStages =
      kept.pipeline.hasStages() &&
      (asked.microBatch.empty() ||
       asked.pipeline.firstLayers != kept.pipeline.firstLayers);
  if (hasSearchedSplits(resolved) || hasChosenStages ||
      (!resolved.savings.empty() &&
       resolved.savings != zeroAlone.describeSavings()))
    return false;
  if (!resolved.savings.empty())
    keepingFlags = "--zero " + std::to_string(kept.zeroStage()) + " ";
  if (!kept.grid.axes.empty())
    return true;

  // A --split brings the grid of data parallelism with it, which must give the
  // layers the splits that they have without any grid.
  if (options.ranksAreLimit)
    keepingFlags += "--ranks " + std::to_string(options.ranks) + " ";
  kept.grid = {{{"data", kept.gridRanks}}, {plan::AxisRole::batch}};
  PipelineOptions onGrid = options;
  onGrid.usePlan(kept);
  frontend::CapturedDiagnostics ignored(trained.getContext());
  OwningOpRef<ModuleOp> module(trained.clone());
  return succeeded(runPhase(*module, Phase::plan, onGrid)) &&
         plan::planAsJson(plan::planOf(*module)) == plan::planAsJson(applied);
}

LogicalResult Explainer::prepare() {
  PipelineOptions observed = options;
  observed.onResolved = [&](const planner::Resolution &resolution) {
    resolved = resolution;
  };
  program.module = trained.clone();
  ModuleOp module = *program.module;
  if (failed(runPhase(module, Phase::plan, observed)))
    return failure();
  applied = plan::planOf(module);
  layers = plannedLayersOf(module);
  if (applied.grid.axes.size() > planner::kMaxAxes)
    return emitError(UnknownLoc::get(module.getContext()))
           << "the planner takes grids of at most " << planner::kMaxAxes
           << " axes; merge axes, or use partita simulate";
  if (!keepByFlags()) {
    kept = planFileOf(resolved, module);
    keepingFlags = std::string("--plan ") + kPlanFile + " ";
  }
  if (options.search == planner::SearchMode::on)
    keepingFlags.insert(0, "--search off ");
  if (failed(runPhases(module, Phase::schedule, options)))
    return failure();
  machine = options.machine.value_or(cost::nominalMachine(
      cost::ranksOf(module),
      options.forGpus ? cost::DeviceType::cuda : cost::DeviceType::cpu));
  if (failed(simulate(program)))
    return failure();

  // A size for each batch shard would hide the splits with other shards.
  if (!applied.microBatch.empty())
    graph.microBatch = {*llvm::max_element(applied.microBatch)};
  estimates.emplace(graph, machine, resolved, applied);
  // The budget is a count and not a time, so that all hosts print the same.
  constexpr int64_t kMostOperations = 12000, kMostLowerings = 24;
  loweringsLeft = std::clamp(kMostOperations / std::max(graph.numOperations, 1),
                             kRivals, kMostLowerings);
  syncLoweringsLeft = loweringsLeft;
  return success();
}

PipelineOptions Explainer::optionsWith(const plan::SplitRule &rule) const {
  PipelineOptions changed = options;
  changed.splits.push_back(rule);
  plan::Plan plan = kept;
  plan.splitRules.push_back(rule);
  changed.usePlan(std::move(plan));
  return changed;
}

PipelineOptions Explainer::optionsWith(const plan::SyncRule &rule) const {
  PipelineOptions changed = options;
  changed.syncs.push_back(rule);
  plan::Plan plan = kept;
  plan.syncRules.push_back(rule);
  changed.usePlan(std::move(plan));
  return changed;
}

bool Explainer::tryRival(PipelineOptions changed, const LayerExplanation &layer,
                         SplitOutcome &outcome) {
  frontend::CapturedDiagnostics errors(trained.getContext());
  SimulatedProgram rival;
  rival.module = trained.clone();
  ModuleOp module = *rival.module;
  outcome.seconds = outcome.memory = 0;
  bool isPlanned = succeeded(runPhase(module, Phase::plan, changed));
  if (isPlanned) {
    PlannedLayer planned = layerNamed(layer.layer, plannedLayersOf(module));
    outcome.sync = planned.sync;
    // A rival is never run, and the contracts would take most of the time.
    changed.checks = false;
    if (succeeded(runPhases(module, Phase::schedule, changed)) &&
        succeeded(simulate(rival))) {
      outcome.kind = SplitOutcome::Kind::simulated;
      outcome.seconds = rival.simulation.stepSeconds;
      outcome.memory = largestArenaOf(module);
      outcome.cost = layerCostOf(rival, machine, layer.rank, layer.layer,
                                 parametersOf(planned));
      return true;
    }
  }
  outcome.reason = describeOverflow(module, machine);
  if (outcome.reason.empty()) {
    outcome.kind = SplitOutcome::Kind::refused;
    outcome.reason = errors.reason();
  } else {
    outcome.kind = SplitOutcome::Kind::tooLarge;
    outcome.memory = largestArenaOf(module);
  }
  return isPlanned;
}

void Explainer::addRivalSyncs(LayerExplanation &layer) {
  const SplitOutcome &chosen = layer.splits.front();
  // Gossip and DiLoCo are for the whole model, and change the algorithm.
  if (chosen.sync.empty() || applied.gossip)
    return;
  layer.lacksSyncs = syncLoweringsLeft <= 0;
  if (layer.lacksSyncs)
    return;
  plan::SyncChoice own = llvm::cantFail(plan::parseSync(chosen.sync));
  for (dist::SyncMethod method :
       rivalMethodsOf(own.method, applied.servers > 0)) {
    std::string name = stringifySyncMethod(method).str();
    SplitOutcome rival;
    rival.split = chosen.split;
    plan::SyncRule rule{layer.layer, {method}, layer.layer + "=" + name};
    // The plan phase refuses a method that the layer cannot have, or leaves its
    // weight as it is.
    if (!tryRival(optionsWith(rule), layer, rival))
      continue;
    --syncLoweringsLeft;
    if (rival.sync == name)
      layer.syncs.push_back(std::move(rival));
  }
  llvm::stable_sort(layer.syncs, comesBefore);
}

std::string Explainer::sourceOfSplit(const std::string &layer) const {
  plan::Plan asked = options.merged();
  std::vector<plan::SplitRule> inIr = plan::rulesInIr(trained);
  asked.splitRules.insert(asked.splitRules.begin(), inIr.begin(), inIr.end());
  plan::Layers all = plan::layersOf(trained);
  plan::Pins pins(asked, all);
  if (auto found = all.find(layer); found != all.end())
    if (const plan::Pin *pin = pins.of(found->second))
      return pin->entry ? "the plan file" : pin->source;
  if (hasSearchedSplits(resolved) || resolved.plan.grid.roles.empty())
    return "";
  return options.hasGrid() ? options.gridFlag() : "";
}

LayerExplanation Explainer::explain(const std::string &layer) {
  auto isOfLayer = [&](const planner::Anchor &anchor) {
    return anchor.layer == layer;
  };
  LayerExplanation made;
  made.layer = layer;
  const planner::Operation &operation =
      graph.operations[llvm::find_if(graph.anchors, isOfLayer)->operation];
  made.operation = graph.signatures[operation.signature].kernel + " along " +
                   plan::describeDims(*graph.spaceOf(operation));
  made.givenBy = sourceOfSplit(layer);
  if (resolved.found) {
    const std::vector<planner::Anchor> &tied = resolved.found->graph->anchors;
    if (auto own = llvm::find_if(tied, isOfLayer); own != tied.end())
      made.tiedLayers = llvm::count_if(tied, [&](const planner::Anchor &each) {
        return each.decision == own->decision;
      });
  }
  ModuleOp module = *program.module;
  made.rank = busiestRankFor(program, layer);
  int64_t device = cost::devicesOfRanks(
      cost::ranksOf(module), cost::devicesOf(module))[size_t(made.rank)];
  made.device = machine.groups[cost::placeOf(machine, device).group].kind.name;

  PlannedLayer planned = layerNamed(layer, layers);
  SplitOutcome chosen;
  chosen.kind = SplitOutcome::Kind::simulated;
  chosen.split = plan::printSplit(estimates->splitOf(layer));
  chosen.sync = planned.sync;
  chosen.seconds = program.simulation.stepSeconds;
  chosen.memory = largestArenaOf(module);
  chosen.cost =
      layerCostOf(program, machine, made.rank, layer, parametersOf(planned));
  made.splits = {chosen};

  // The plan phase refuses a split quickly, so another may take its place.
  int64_t triesLeft = 2 * kRivals;
  int64_t reserved = std::max<int64_t>(loweringsLeft - kRivals, 0);
  for (const SplitEstimate &estimate : estimates->rivalsOf(layer)) {
    SplitOutcome &rival = made.splits.emplace_back();
    rival.split = plan::printSplit(estimate.items);
    rival.sync = applied.gossip && !estimate.sync.empty()
                     ? applied.gossip->method->name.str()
                     : estimate.sync;
    rival.estimatedLonger = estimate.longer;
    rival.seconds =
        std::isinf(estimate.longer) ? 0 : chosen.seconds + estimate.longer;
    rival.memory = chosen.memory * estimate.memoryFactor;
    if (loweringsLeft > reserved && triesLeft-- > 0)
      loweringsLeft -=
          tryRival(optionsWith(plan::SplitRule{layer, estimate.items,
                                               layer + "=" + rival.split}),
                   made, rival);
  }
  llvm::stable_sort(llvm::drop_begin(made.splits), comesBefore);
  addRivalSyncs(made);
  adoptCausedCollectives(made.splits);
  return made;
}

} // namespace partita::sweep
