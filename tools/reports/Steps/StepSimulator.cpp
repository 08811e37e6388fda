//===- StepSimulator.cpp - from options to a simulated step ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/StepSimulator.h"
#include "dialects/Dist/IR/Gossip.h"
#include "dialects/Dist/IR/Servers.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "dialects/Dist/Machine/MachineAttribute.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "passes/Analysis/Simulator/WhatIf.h"
#include "passes/Partition/MicroBatches.h"
#include "passes/Plan/Request/PlanWriter.h"
#include "runtime/text/Quantity.h"
#include "tools/reports/Steps/WaitingAdvice.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <chrono>

using namespace mlir;
using llvm::formatv;

namespace partita::sweep {

namespace {

/// Adds the lifetime of the result to `timing`.
auto stopwatch(StepSimulator::Timing &timing) {
  using Clock = std::chrono::steady_clock;
  return llvm::make_scope_exit([&timing, begin = Clock::now()] {
    timing.seconds +=
        std::chrono::duration<double>(Clock::now() - begin).count();
    ++timing.count;
  });
}

/// "" or why some ranks would have no samples.
std::string emptyShards(ModuleOp planned) {
  auto step = planned.lookupSymbol<func::FuncOp>("step");
  auto grid = planned->getAttrOfType<dist::GridAttr>(dist::kGridAttr);
  if (!step || !grid)
    return "";
  int64_t samples = nn::batchOf(step).value_or(1);
  for (BlockArgument input : step.getArguments()) {
    int64_t parts = grid.getSizeAlong(dist::batchAxesOf(input));
    if (parts > samples)
      return ("the batch of " + Twine(samples) + " is split " + Twine(parts) +
              " ways, so that some ranks have no samples; try a larger batch, "
              "or a grid that also splits layers (model, domain)")
          .str();
  }
  return "";
}

std::string describeGossip(ModuleOp module, const cost::Machine &machine,
                           const cost::Simulation &simulation) {
  auto gossip = dist::GossipAttr::of(module);
  if (!gossip)
    return "";
  dist::OuterStepAttr outer = gossip.getOuter();
  std::string text =
      formatv("{0} among {1} replicas, changes the algorithm; period {2}",
              outer ? "DiLoCo" : stringifyEnum(gossip.getTopology()),
              gossip.getNumReplicas(),
              int64_t(dist::mixingRounds(gossip).size()) * gossip.getEvery());
  std::vector<int64_t> devices =
      cost::devicesOfRanks(cost::ranksOf(module), cost::devicesOf(module));
  if (int64_t nodes = cost::selectDevices(machine, devices).nodes(); nodes > 1)
    text += "; a node sends " +
            formatBytes(simulation.mixedBytes / double(nodes)) + " per step";
  if (outer)
    text +=
        formatv("; delay {0}, {1} bits; the mean step pauses {2} to mix and "
                "waits {3} for the exchange",
                outer.getDelay(), outer.getBits(),
                formatSeconds(simulation.outerPauseSeconds),
                formatSeconds(simulation.outerWaitSeconds));
  return text;
}

/// What decides how collectives are ordered, beside the plan.
std::string machineKey(const cost::Machine &machine) {
  std::string text;
  llvm::raw_string_ostream os(text);
  for (const cost::DeviceGroup &group : machine.groups)
    os << group.nodes << 'x' << group.devices << ' ' << group.kind.name << ' '
       << group.kind.memory << ' ' << group.kind.flops << ' '
       << group.kind.tensorCores.tf32 << ' ' << group.kind.tensorCores.half
       << ' ' << group.kind.bandwidth << ' ' << group.kind.curves.get() << ' '
       << group.hostMemory << ' ' << cost::hostLinkOf(machine, group).beta
       << ' ' << group.host << ' ' << group.site << ' ' << group.cores << ' '
       << group.threads << ' ' << group.containers << ';';
  for (const cost::DeviceGroup &group : machine.groups)
    for (auto [samples, seconds] : group.profile.points)
      os << samples << ' ' << seconds << ';';
  std::vector<cost::LinkKind> links = {machine.inside, machine.between};
  llvm::append_range(links, machine.pairs);
  for (const cost::LinkKind &link : links)
    os << link.name << ' ' << link.cost.alpha << ' ' << link.cost.beta << ' '
       << int(link.sharing) << ' ' << link.oversubscription << ' ' << link.burst
       << ' ' << link.curves.get() << ' ' << link.from << ' ' << link.to << ';';
  return text;
}

} // namespace

std::string describeGrid(ModuleOp module) {
  std::string text;
  if (auto grid = module->getAttrOfType<dist::GridAttr>(dist::kGridAttr))
    for (const auto &[i, axis, size] :
         llvm::enumerate(grid.getAxes(), grid.getSizes())) {
      text += (text.empty() ? "" : ", ") + axis.getValue().str() + " = " +
              std::to_string(size);
      if (grid.isRagged() && !grid.getOn()[i].empty())
        text += formatv(" on [{0:$[, ]}]",
                        llvm::iterator_range(grid.getOn()[i].asArrayRef()));
    }
  if (int64_t servers = dist::serversOf(module))
    text += ", " + std::to_string(servers) + " servers";
  return text;
}

std::string describePlan(const planner::FoundPlan &found) {
  const planner::Candidate &chosen = found.result.chosen;
  std::string text = formatv(
      "{0:F3} ms per step {1} on {2}", 1e3 * chosen.seconds(),
      chosen.isSimulated() ? "simulated" : "estimated", chosen.gridText());
  const planner::Candidate *baseline = found.result.dataParallel();
  if (chosen.isDataParallel() && !chosen.setup.changesAlgorithm())
    text += ", data parallel";
  else if (baseline && baseline->fits &&
           baseline->isSimulated() == chosen.isSimulated())
    text += formatv(", by a plan that is {0:F2} times as fast as data parallel",
                    baseline->seconds() / chosen.seconds());
  if (chosen.setup.changesAlgorithm())
    text += "; " + chosen.name;
  DeviceUse use = deviceUseOf(found);
  if (!use.allocations.empty())
    text += "; ranks x samples: " + use.allocations.front().shares;
  return text;
}

const Variant *StepResult::bottleneck() const {
  auto best = llvm::min_element(gains, [](const Variant &a, const Variant &b) {
    return a.seconds < b.seconds;
  });
  return best == gains.end() || best->seconds > 0.99 * seconds ? nullptr
                                                               : &*best;
}

StepSimulator::Keys StepSimulator::keysOf(const ModelOptions &options) {
  const PipelineOptions &pipeline = options.pipeline;
  std::string machine = machineKey(*pipeline.machine);
  // Without a search, offloading or stages, which are cut by the speed of the
  // devices, planning only asks for enough devices and memory.
  bool needsSpeeds = planner::wantsSearch(pipeline) ||
                     pipeline.merged().pipeline.hasStages() ||
                     planner::mayOffload(pipeline);
  std::string room = std::to_string(pipeline.machine->devices());
  for (const cost::DeviceGroup &group : pipeline.machine->groups)
    room += " " + std::to_string(group.kind.memory);
  std::string plan = formatv(
      "{0};{1};{2};{3};{4};{5};{6}", pipeline.gridFlag(), pipeline.ranks,
      llvm::join(
          llvm::map_range(pipeline.splits, std::mem_fn(&plan::SplitRule::text)),
          " "),
      pipeline.planFile,
      pipeline.decisions ? plan::planAsJson(*pipeline.decisions) : "",
      needsSpeeds ? machine : room, pipeline.pipeline.stages);
  return {
      formatv("{0} {1}", options.import.batch, spellingOf(pipeline.attention))
          .str(),
      plan, machine};
}

bool StepSimulator::advance(ModuleOp module, Phase phase,
                            const PipelineOptions &options) {
  if (phaseOf(module) >= phase)
    return true;
  auto watch = stopwatch(timings[phaseName(phase)]);
  return succeeded(runPhase(module, phase, options));
}

bool StepSimulator::partition(ModuleOp module, PipelineOptions &options) {
  layers.clear();
  searchedPlan.reset();
  search.clear();
  searched = {};
  double searchSeconds = 0;
  options.onResolved = [&](const planner::Resolution &resolved) {
    if (!resolved.found)
      return;
    const planner::FoundPlan &found = *resolved.found;
    search = describePlan(found);
    searched = deviceUseOf(found);
    searchedPlan.emplace(found.result.chosen.plan(), *found.machine);
    searchSeconds = found.searchSeconds + found.simulatedSeconds;
  };
  bool wasPlanned = phaseOf(module) >= Phase::plan;
  if (!advance(module, Phase::plan, options))
    return false;
  if (!search.empty()) {
    timings["plan"].seconds -= searchSeconds;
    timings["search"].seconds += searchSeconds;
    ++timings["search"].count;
  }
  if (std::string empty = wasPlanned ? "" : emptyShards(module); !empty.empty())
    return succeeded(emitError(UnknownLoc::get(&context), empty));
  if (phaseOf(module) == Phase::plan)
    layers = plannedLayersOf(module);
  return advance(module, Phase::spmd, options);
}

OwningOpRef<ModuleOp> StepSimulator::build(StageKind kind,
                                           ModelOptions options) {
  PipelineOptions &pipeline = options.pipeline;
  OwningOpRef<ModuleOp> module;
  if (kind == trained) {
    auto watch = stopwatch(timings["import"]);
    module = frontend::readModel(context, path, options).module;
    if (!module || (!frontend::isIrFile(path) &&
                    failed(runPhase(*module, Phase::import, pipeline))))
      return nullptr;
  } else {
    module = stages.back().module->clone();
  }
  // IR that is already planned has not been checked against this machine.
  if (kind == scheduled && failed(cost::verifyRanks(&context, *pipeline.machine,
                                                    cost::ranksOf(*module))))
    return nullptr;
  if (kind == partitioned
          ? partition(*module, pipeline)
          : advance(*module, kind == trained ? Phase::train : Phase::schedule,
                    pipeline))
    return module;
  return nullptr;
}

ModelOptions StepSimulator::withSearchedPlan(ModelOptions options) const {
  if (searchedPlan) {
    options.pipeline.usePlan(searchedPlan->first);
    options.pipeline.machine = searchedPlan->second;
  }
  return options;
}

ModuleOp StepSimulator::compile(const ModelOptions &options, Step &step) {
  step.machine = *options.pipeline.machine;
  step.hourPrice = step.machine.price();
  step.batch = options.import.batch;
  step.ranks = planner::ranksAskedFor(options.pipeline);
  Keys keys = keysOf(options);
  for (StageKind kind : {trained, partitioned, scheduled}) {
    if (stages.size() <= kind || stages[kind].key != keys[kind]) {
      stages.resize(kind);
      frontend::CapturedDiagnostics errors(&context);
      stages.push_back(
          {keys[kind], build(kind, options), errors.reason(), errors.text()});
    }
    if (!stages[kind].module) {
      step.reason = stages[kind].reason;
      step.errors = stages[kind].errors;
      return nullptr;
    }
    if (kind == partitioned)
      step.warnings = stages[kind].errors;
    // Without --batch it is the file's, also if a later stage fails.
    step.batch = nn::globalBatchOf(*stages[kind].module).value_or(step.batch);
  }
  return *stages.back().module;
}

Step StepSimulator::run(const ModelOptions &options, bool withDetails) {
  Step step;
  ModuleOp module = compile(options, step);
  if (!module)
    return step;
  auto watch = stopwatch(timings["simulate"]);
  step.search = search;
  step.jitter = options.pipeline.jitter;
  step.simulate(module);
  if (!step.fits())
    return step;
  step.addGains(module);
  if (withDetails) {
    step.addDetails(module, layers);
    step.devices.explainBy(searched);
  }
  return step;
}

void Step::simulate(ModuleOp scheduled) {
  ranks = cost::ranksOf(scheduled);
  grid = describeGrid(scheduled);
  accumulation = describeAccumulation(scheduled);
  for (auto [i, classOp] : llvm::enumerate(scheduled.getOps<spmd::ClassOp>()))
    if (auto bytes = double(classOp.getArenaBytes().value_or(0));
        bytes > memory) {
      memory = bytes;
      largestClass = i;
    }
  memoryUse = cost::memoryUseOf(scheduled, largestClass);
  hourPrice = cost::selectDevices(machine, cost::devicesOf(scheduled)).price();
  classes = cost::simulationOf(scheduled, machine, jitter);
  simulation = cost::simulate(classes);
  if (!simulation.error.empty()) {
    reason = simulation.error;
    errors = "partita: error: " + simulation.error + "\n";
    return;
  }
  seconds = simulation.stepSeconds;
  utilisation = *llvm::min_element(simulation.utilisation);
  communication = simulation.totalSeconds();
  exposed = simulation.exposedSeconds();
  networkPeak = simulation.networkPeak;
  gossip = describeGossip(scheduled, machine, simulation);
  pipeline = pipelineUseOf(scheduled, machine, classes, simulation);
  hostMemory = cost::fullestHostOf(scheduled, machine).bytes;
}

void Step::addGains(ModuleOp scheduled) {
  std::vector<cost::Resource> resources = cost::resourcesOf(machine);
  if (hostMemory > 0)
    resources.push_back(cost::Resource::hostLink);
  for (cost::Resource resource : resources) {
    cost::Machine better = cost::withMore(machine, resource, 2);
    cost::Simulation other = cost::simulate(cost::withMore(
        cost::simulationOf(scheduled, better, jitter), resource, 2));
    gains.push_back({cost::nameOf(resource).str(), other.stepSeconds, batch});
  }
}

void Step::addDetails(ModuleOp scheduled, std::vector<PlannedLayer> layers) {
  memoryCurve =
      cost::memoryCurveOf(scheduled, classes, simulation, largestClass);
  byLayers = divideByLayers(std::move(layers), scheduled, classes, simulation,
                            memoryCurve);
  devices = deviceUseOf(scheduled, machine, classes, simulation);
  warning = describeWaiting(scheduled, machine, classes, simulation);
}

} // namespace partita::sweep
