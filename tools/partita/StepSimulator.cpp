//===- StepSimulator.cpp - Steps of one model on many machines ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "StepSimulator.h"

#include "Diagnostics.h"
#include "dialects/Dist/IR/Servers.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Analysis/Cost/ProgramCost.h"
#include "passes/Plan/LayerSplits.h"
#include "passes/Plan/SyncText.h"
#include "llvm/ADT/StringMap.h"
#include "llvm/ADT/StringSet.h"
#include <chrono>

using namespace mlir;
using namespace partita;
using namespace partita::driver;

/// A module after a phase, and the question it belongs to.
struct StepSimulator::Stage {
  std::string key;
  OwningOpRef<ModuleOp> module;
  Phase phase = Phase::import;
  std::string how;
  std::vector<PlannedLayer> layers;
  /// Why there is no module, where the same question would fail again.
  std::string error;
};

namespace {

class Stopwatch {
public:
  explicit Stopwatch(double &spent)
      : spent(spent), begin(std::chrono::steady_clock::now()) {}
  ~Stopwatch() {
    spent +=
        std::chrono::duration<double>(std::chrono::steady_clock::now() - begin)
            .count();
  }

private:
  double &spent;
  std::chrono::steady_clock::time_point begin;
};

/// The errors as a reason: without what every line begins with, on one line.
std::string reasonOf(StringRef errors) {
  std::string reason;
  while (!errors.empty()) {
    auto [line, rest] = errors.split('\n');
    errors = rest;
    line.consume_front("partita: ");
    line.consume_front("error: ");
    line.consume_front("--machine: ");
    // Said by what stands before it.
    if (line.trim().empty() || line.ends_with("nothing was written"))
      continue;
    reason += (reason.empty() ? "" : "; ") + line.str();
  }
  return reason.empty() ? "failed without a message" : reason;
}

std::string gridText(ModuleOp module) {
  std::string text;
  if (auto grid = module->getAttrOfType<dist::GridAttr>(dist::kGridAttr))
    for (auto [axis, size] : llvm::zip(grid.getAxes(), grid.getSizes()))
      text += (text.empty() ? "" : ", ") + axis.getValue().str() + " = " +
              std::to_string(size);
  if (int64_t servers = dist::serversOf(module))
    text += ", " + std::to_string(servers) + " servers";
  return text;
}

/// "" or why some ranks would have no samples.
std::string emptyParts(ModuleOp planned) {
  auto step = planned.lookupSymbol<func::FuncOp>("step");
  auto grid = planned->getAttrOfType<dist::GridAttr>(dist::kGridAttr);
  if (!step || !grid)
    return "";
  for (unsigned i = 0; i < step.getNumArguments(); ++i) {
    auto dim = step.getArgAttrOfType<IntegerAttr>(i, "nn.batch_dim");
    auto layout = step.getArgAttrOfType<dist::LayoutAttr>(i, dist::kLayoutAttr);
    auto type = dyn_cast<RankedTensorType>(step.getArgumentTypes()[i]);
    if (!dim || !layout || !type ||
        size_t(dim.getInt()) >= layout.getDims().size())
      continue;
    int64_t parts = 1;
    for (Attribute axis : layout.getAxesOf(unsigned(dim.getInt())))
      parts *= grid.getAxisSize(cast<StringAttr>(axis).getValue());
    int64_t samples = type.getDimSize(dim.getInt());
    if (parts > samples)
      return ("the batch of " + Twine(samples) + " is split " + Twine(parts) +
              " ways, so that some ranks have no samples; try a larger batch, "
              "or a grid that also splits layers (model, domain)")
          .str();
  }
  return "";
}

std::vector<PlannedLayer> layersOf(ModuleOp planned) {
  // Bytes and synchronisation of the parameters that a node reads.
  llvm::StringMap<std::pair<double, std::string>> parameters;
  SymbolTable symbols(planned);
  if (auto step = planned.lookupSymbol<func::FuncOp>("step"))
    step.walk([&](nn::ReadOp read) {
      auto variable = symbols.lookup<nn::VariableOp>(read.getVariable());
      if (!variable || variable.getRole() != nn::Role::parameter)
        return;
      std::string sync;
      if (auto attr = variable->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr))
        if (!attr.getAxes().empty())
          sync = plan::syncText(attr.getMethod(), attr.getAlgorithm());
      double bytes = double(variable.getTensorType().getNumElements()) * 4;
      llvm::StringSet<> seen;
      for (Operation *user : read->getUsers()) {
        std::string layer = plan::layerName(user->getLoc());
        if (layer.empty() || !seen.insert(layer).second)
          continue;
        auto &[sum, text] = parameters[layer];
        sum += bytes;
        if (!sync.empty() && !StringRef(text).contains(sync))
          text += (text.empty() ? "" : ", ") + sync;
      }
    });
  std::vector<PlannedLayer> layers;
  for (const auto &[name, layer] : plan::layersOf(planned)) {
    PlannedLayer planned;
    planned.name = name;
    const plan::LayerOp *main = &layer.ops.front();
    for (const plan::LayerOp &op : llvm::reverse(layer.ops))
      if (!op.follows)
        main = &op;
    planned.op = main->op->getName().stripDialect().str();
    if (std::optional<plan::SplitItems> items = plan::describeLayer(layer))
      planned.split = plan::printSplit(*items);
    auto it = parameters.find(name);
    if (it != parameters.end())
      std::tie(planned.parameterBytes, planned.sync) = it->second;
    layers.push_back(std::move(planned));
  }
  return layers;
}

/// What decides how calls are ordered, beside the plan.
std::string describe(const cost::Machine &machine) {
  std::string text;
  llvm::raw_string_ostream os(text);
  for (const cost::DeviceGroup &group : machine.groups)
    os << group.nodes << 'x' << group.devices << ' ' << group.kind.name << ' '
       << group.kind.memory << ' ' << group.kind.flops << ' '
       << group.kind.bandwidth << ' ' << group.kind.curves.get() << ';';
  for (const cost::LinkKind *link : {&machine.inside, &machine.between})
    os << link->cost.alpha << ' ' << link->cost.beta << ' '
       << link->curves.get() << ';';
  return text;
}

} // namespace

std::optional<cost::Resource> StepResult::bottleneck() const {
  const Gain *best = nullptr;
  for (const Gain &gain : gains)
    if (!best || gain.stepSeconds < best->stepSeconds)
      best = &gain;
  if (!best || best->stepSeconds > 0.99 * stepSeconds)
    return std::nullopt;
  return best->resource;
}

int64_t partita::driver::ranksAsked(const ModelOptions &options) {
  const PipelineOptions &pipeline = options.pipeline;
  if (pipeline.ranks > 0)
    return pipeline.ranks;
  std::string error;
  if (!pipeline.grid.empty())
    if (auto grid = plan::parseGrid(pipeline.grid, /*ranks=*/0, error))
      return grid->numRanks();
  if (!pipeline.planFile.empty() || !pipeline.planText.empty() ||
      !options.machine)
    return 0;
  return std::max<int64_t>(options.machine->devices() - pipeline.servers, 1);
}

StepSimulator::StepSimulator(MLIRContext &context, std::string path)
    : context(context), path(std::move(path)) {}
StepSimulator::~StepSimulator() = default;

std::string StepSimulator::modelKey(const ModelOptions &options) {
  return std::to_string(options.batch);
}

std::string StepSimulator::planKey(const ModelOptions &options) const {
  std::string key = modelKey(options) + " " + options.pipeline.grid + " " +
                    std::to_string(ranksAsked(options)) + " " +
                    options.pipeline.planText;
  // A planner looks at the machine.
  bool usesPlanner = planner && isPlanned(options);
  return usesPlanner ? key + describe(*options.machine) : key;
}

std::string StepSimulator::scheduleKey(const ModelOptions &options) {
  return describe(*options.machine);
}

bool StepSimulator::run(const ModelOptions &options, ModuleOp module,
                        Phase phase, double &spent, llvm::raw_ostream &errors) {
  Stopwatch watch(spent);
  return succeeded(runPhase(options, module, phase, errors));
}

bool StepSimulator::train(const ModelOptions &options,
                          llvm::raw_ostream &errors) {
  std::string key = modelKey(options);
  if (trained && trained->key == key)
    return true;
  scheduled.reset();
  partitioned.reset();
  trained.reset();
  auto stage = std::make_unique<Stage>();
  stage->key = key;
  {
    Stopwatch watch(seconds.import);
    ++seconds.imports;
    ModelOptions known = options;
    Model model = readModel(context, path, known);
    stage->module = std::move(model.module);
    stage->phase = model.phase;
  }
  hopeless = !stage->module;
  if (hopeless)
    return false;
  bool isText = StringRef(path).ends_with(".mlir");
  if (!isText)
    hopeless =
        !run(options, *stage->module, Phase::import, seconds.import, errors);
  if (!hopeless && stage->phase < Phase::train) {
    hopeless =
        !run(options, *stage->module, Phase::train, seconds.train, errors);
    stage->phase = Phase::train;
  }
  if (!hopeless)
    trained = std::move(stage);
  return !hopeless;
}

bool StepSimulator::partition(const ModelOptions &options,
                              llvm::raw_ostream &errors) {
  std::string key = planKey(options);
  if (partitioned && partitioned->key == key) {
    errors << partitioned->error;
    return partitioned->error.empty();
  }
  scheduled.reset();
  partitioned = std::make_unique<Stage>();
  partitioned->key = key;
  partitioned->phase = trained->phase;
  std::string text;
  llvm::raw_string_ostream own(text);
  DiagnosticPrinter printer(&context, /*showRemarks=*/false, own);
  auto runAll = [&] {
    ModelOptions planned = options;
    planned.pipeline.ranks = ranksAsked(options);
    partitioned->module = trained->module->clone();
    ModuleOp module = *partitioned->module;
    if (partitioned->phase < Phase::plan) {
      ++seconds.plans;
      if (planner && isPlanned(planned)) {
        Stopwatch watch(seconds.search);
        ++seconds.searches;
        if (!planner(planned, module, partitioned->how, own))
          return false;
      }
      if (!run(planned, module, Phase::plan, seconds.plan, own))
        return false;
      if (std::string empty = emptyParts(module); !empty.empty()) {
        own << "partita: error: " << empty << '\n';
        return false;
      }
    }
    if (partitioned->phase <= Phase::plan)
      partitioned->layers = layersOf(module);
    return partitioned->phase >= Phase::spmd ||
           run(planned, module, Phase::spmd, seconds.spmd, own);
  };
  if (runAll())
    return true;
  partitioned->module = {};
  partitioned->error = text;
  errors << text;
  return false;
}

bool StepSimulator::schedule(const ModelOptions &options,
                             llvm::raw_ostream &errors) {
  std::string key = scheduleKey(options);
  if (scheduled && scheduled->key == key) {
    errors << scheduled->error;
    return scheduled->error.empty();
  }
  scheduled = std::make_unique<Stage>();
  scheduled->key = key;
  scheduled->module = partitioned->module->clone();
  std::string text;
  llvm::raw_string_ostream own(text);
  // Without a plan phase nobody has compared the ranks with the devices.
  bool isDone = hasPlaceFor(*options.machine, ranksOf(*scheduled->module), own);
  if (isDone && partitioned->phase < Phase::schedule) {
    ++seconds.schedules;
    DiagnosticPrinter printer(&context, /*showRemarks=*/false, own);
    isDone = run(options, *scheduled->module, Phase::schedule, seconds.schedule,
                 own);
  }
  if (isDone)
    return true;
  scheduled->module = {};
  scheduled->error = text;
  errors << text;
  return false;
}

StepResult StepSimulator::step(const ModelOptions &options,
                               StepDetails *details) {
  StepResult result;
  result.batch = options.batch;
  result.ranks = ranksAsked(options);
  std::string text;
  llvm::raw_string_ostream errors(text);
  bool isReady = false;
  {
    DiagnosticPrinter printer(&context, /*showRemarks=*/false, errors);
    isReady = train(options, errors) && partition(options, errors) &&
              schedule(options, errors);
  }
  if (!isReady) {
    result.reason = reasonOf(text);
    result.errors = text;
    return result;
  }
  Stopwatch watch(seconds.simulate);
  ++seconds.steps;
  ModuleOp module = *scheduled->module;
  if (auto known = module->getAttrOfType<IntegerAttr>("partita.batch"))
    result.batch = known.getInt();
  result.ranks = ranksOf(module);
  result.grid = gridText(module);
  result.how = partitioned->how;
  for (auto classOp : module.getOps<spmd::ClassOp>())
    result.memory =
        std::max(result.memory, double(classOp.getArenaBytes().value_or(0)));
  const cost::Machine &machine = *options.machine;
  std::vector<cost::SimClass> classes = cost::simulationOf(module, machine);
  cost::Simulation simulation = cost::simulate(classes);
  if (!simulation.error.empty()) {
    result.reason = simulation.error;
    result.errors = "partita: error: " + simulation.error + "\n";
    return result;
  }
  result.stepSeconds = simulation.stepSeconds;
  result.utilisation = simulation.utilisation.empty()
                           ? 0
                           : *llvm::min_element(simulation.utilisation);
  result.communication = simulation.totalSeconds();
  result.exposed = simulation.exposedSeconds();
  result.networkPeak = simulation.networkPeak;
  for (cost::Resource resource : cost::resourcesOf(machine)) {
    cost::Machine better = cost::withMore(machine, resource, 2);
    cost::Simulation other = cost::simulate(
        cost::withMore(cost::simulationOf(module, better), resource, 2));
    result.gains.push_back({resource, other.stepSeconds});
  }
  if (details) {
    details->layers = partitioned->layers;
    for (size_t i = 0; i < classes.size(); ++i)
      details->memory.push_back(
          cost::memoryCurveOf(module, classes, simulation, i));
    details->classes = std::move(classes);
    details->simulation = std::move(simulation);
  }
  return result;
}
