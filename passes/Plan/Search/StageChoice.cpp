//===- StageChoice.cpp - Cuts and micro-batches for fixed splits ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/StageChoice.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/Refusal.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Plan/Apply/ApplyStages.h"
#include "passes/Plan/Apply/MicroBatches.h"
#include "passes/Plan/Apply/NamedStages.h"
#include "passes/Plan/Request/LayerSplits.h"
#include "passes/Plan/Search/Balance.h"
#include "passes/Plan/Search/CutSearch.h"
#include "passes/Plan/Search/Passes.h"
#include "passes/Plan/Search/Tuning.h"
#include "passes/Recompute/Recomputation.h"

using namespace mlir;

namespace partita {
#define GEN_PASS_DEF_ASSIGNSTAGES
#include "passes/Plan/Search/Passes.h.inc"
} // namespace partita

namespace partita::planner {

/// Returns the grid problem whose only choice is the plan of the module.
static std::shared_ptr<GridProblem>
fixedProblemOf(ModuleOp planned, StepGraph &graph,
               const cost::Machine &machine) {
  dist::GridAttr grid = dist::gridOf(planned);
  GridShape shape;
  for (auto [axis, size] : llvm::zip(grid.getAxes(), grid.getSizes())) {
    // The cost model tells only so many axes apart. Further ones count as a
    // part of the last.
    if (shape.names.size() == kMaxAxes) {
      shape.sizes.back() *= size;
      continue;
    }
    shape.names.push_back(axis.str());
    shape.sizes.push_back(size);
  }
  Constraints constraints;
  for (auto [index, anchor] : llvm::enumerate(graph.anchors)) {
    // Constraints go by name, and the operations of a node may differ.
    anchor.layer = std::to_string(index);
    auto split =
        graph.sources[anchor.operation]->getAttrOfType<dist::SplitAttr>(
            dist::kSplitAttr);
    constraints.splits[anchor.layer] =
        split ? plan::itemsOf(split) : plan::SplitItems();
  }
  for (auto variable : planned.getOps<nn::VariableOp>())
    if (auto sync = variable->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr))
      constraints.syncs[variable.getSymName()] = sync.getMethod();
  return std::make_shared<GridProblem>(graph, machine, std::move(shape),
                                       constraints);
}

static std::vector<int64_t> sizesOfPipeRanks(ModuleOp planned) {
  std::vector<int64_t> sizes(dist::PipelineAttr::of(planned).getNumPipeRanks());
  for (auto [index, size] : llvm::enumerate(sizes))
    size = dist::fullGridOf(planned).getSubGrid(int64_t(index)).getNumRanks();
  return sizes;
}

/// Returns the shape of a planned pipeline with micro-batches of `sizes`, or
/// with those of the module.
static PipelineShape shapeOf(func::FuncOp step,
                             const dist::PlanSettings &settings,
                             const Division &division, ChainCost &costs,
                             ArrayRef<int64_t> sizes) {
  auto pipeline = dist::PipelineAttr::of(step);
  int64_t count = stages::countMicroBatches(step, sizes);
  bool dividesSums = llvm::any_of(step.front(), [](mlir::Operation &op) {
    return nn::isUpdate(&op) && op.getOperand(0).getDefiningOp<nn::DivOp>();
  });
  return {&division,
          &costs,
          &settings.pipeline.placement,
          pipeline.getOrder(),
          pipeline.getWarmup(),
          llvm::divideCeilSigned(stages::microBatchSamplesOf(step, sizes),
                                 stages::batchShardsOf(step)),
          count,
          dist::methodOfZeroStage(settings.zeroStage()),
          dividesSums && count > 1,
          settings.zeroGroup,
          settings.offload};
}

/// Cuts for a nominal machine. Its links are a guess, so a little balance is
/// given up where that saves traffic.
static Boundaries cutForUnknownLinks(const PipelineShape &shape,
                                     const cost::Machine &machine) {
  RankLoads nominal(shape, machine, {});
  Boundaries cuts = findCuts(nominal);
  double balanced = scoreOf(nominal, cuts).seconds, link = 0, compute = 0;
  for (int64_t rank = 0; rank < nominal.numRanks(); ++rank) {
    RankLoad load = nominal.loadOf(rank, cuts);
    link = std::max(link, load.link);
    compute = std::max(compute, load.compute);
  }
  // These links take so many times as long as the stages of the balanced cuts.
  for (double ratio : {1.25, 2.0, 4.0}) {
    if (link <= 0 || link >= ratio * compute)
      continue;
    PipelineCorrections slower;
    slower.link = ratio * compute / link;
    Boundaries tried = findCuts(RankLoads(shape, machine, slower));
    if (scoreOf(nominal, tried).seconds >
        Tuning::kImbalanceForTraffic * balanced)
      break;
    cuts = std::move(tried);
  }
  return cuts;
}

static LogicalResult refuseTooFewLayers(const StepChain &chain,
                                        int64_t wanted) {
  const stages::StepLayers &layers = chain.getStepLayers();
  InFlightDiagnostic error =
      dist::emitRefusal(UnknownLoc::get(layers.getStep().getContext()))
      << "--pipeline: found " << wanted
      << " stages, but the model can be cut into at most "
      << std::max(chain.size(), 1);
  for (int layer = 1; layer < layers.size(); ++layer)
    if (nn::VariableOp state = layers.stateAcross(layer)) {
      error << ", since the layers that use '" << state.getSymName()
            << "' stay together";
      break;
    }
  return error << "; take fewer stages, and --ranks beyond them train data "
                  "parallel";
}

FailureOr<dist::PlanSettings>
chooseStages(ModuleOp planned, const dist::PipelineChoice &given,
             int64_t mostSamples, const PipelineCorrections &corrections) {
  dist::PlanSettings decided;
  if (!dist::PipelineAttr::of(planned))
    return decided;
  std::optional<dist::PipelineChoice> choice =
      stages::pipelineToApply(planned, given);
  if (!choice)
    return failure();
  auto step = planned.lookupSymbol<func::FuncOp>("step");
  std::vector<int64_t> sizes;
  if (planned->hasAttr(kOpenMicroBatchAttr)) {
    sizes = stages::defaultMicroBatches(step);
    while (sizes.size() > 1 && sizes.front() > mostSamples)
      sizes.erase(sizes.begin());
    decided.microBatch = {sizes.front()};
  }
  bool needsCuts =
      choice->firstLayers.empty() && !stages::namesEveryStage(*choice);
  bool hasMachine = planned->hasAttr(dist::kMachineAttr);
  if (!needsCuts && (!hasMachine || sizes.size() < 2))
    return decided;

  std::optional<cost::Machine> known;
  if (llvm::Error error = cost::machineOf(planned).moveInto(known))
    return planned.emitError(toString(std::move(error)));
  // The same nominal CPUs serve both targets, so that these get the same cuts.
  int64_t ranks = dist::fullGridOf(planned).getNumRanks();
  cost::Machine machine =
      known.value_or(cost::nominalMachine(ranks, cost::DeviceType::cpu));
  if (!known)
    machine.groups.front().kind.memory = HUGE_VAL;
  auto settings = dist::PlanSettings::of(planned);
  if (failed(cost::verifyCosts(planned)) ||
      failed(recompute::Recomputation::compute(step, settings.recompute)))
    return failure();
  StepGraph graph = readStep(planned, /*ties=*/false);
  StepChain chain(step, graph, int(choice->stages));
  if (chain.size() < choice->stages)
    return refuseTooFewLayers(chain, choice->stages);
  Boundaries givenCuts = chain.cutsOf(*choice);
  if (!needsCuts && givenCuts.empty())
    return failure();
  givenCuts.push_back(chain.size());

  std::vector<int64_t> order = cost::devicesOfRanks(ranks, settings.devices);
  PipelineDevices devices(graph, machine, order);
  Division division = devices.divide(order, sizesOfPipeRanks(planned));
  Replays replays = chain.replaysOf(settings.recompute);
  cost::Machine inner = machineOfPipeRank(machine, division);
  std::shared_ptr<GridProblem> grid = fixedProblemOf(planned, graph, inner);
  ChainCost costs(chain, replays, grid, grid->uniform({}));
  auto shape = [&] {
    return shapeOf(step, settings, division, costs, decided.microBatch);
  };
  // Applying the stages refuses a step with too many micro-batches.
  if (shape().microBatches > dist::PipelineAttr::kMostMicroBatches)
    return decided;

  Boundaries cuts;
  if (!known)
    cuts = cutForUnknownLinks(shape(), machine);
  for (size_t next = 1; known; ++next) {
    RankLoads loads(shape(), machine, corrections);
    cuts = needsCuts ? findCuts(loads) : givenCuts;
    PipelineEstimate estimate = estimatePipeline(loads, cuts);
    if (needsCuts && estimate.fits())
      cuts = refineBySchedule(loads, estimate).cuts;
    if (estimate.fits() || next >= sizes.size())
      break;
    decided.microBatch = {sizes[next]};
  }
  if (needsCuts)
    decided.pipeline.firstLayers = chain.namesOf(ArrayRef(cuts).drop_back());
  return decided;
}

namespace {

struct AssignStagesPass : impl::AssignStagesBase<AssignStagesPass> {
  using AssignStagesBase::AssignStagesBase;

  void runOnOperation() override {
    if (!dist::PipelineAttr::of(getOperation()))
      return markAllAnalysesPreserved();
    if (failed(assign(getOperation())))
      signalPassFailure();
  }

  LogicalResult assign(ModuleOp module) {
    auto given = dist::PipelineChoice::of(module);
    if (!firstLayers.empty() || !rules.empty()) {
      given.firstLayers = *firstLayers;
      given.rules.clear();
    }
    for (const std::string &rule : rules)
      if (std::string expected = given.addRule(rule); !expected.empty())
        return dist::emitRefusal(UnknownLoc::get(&getContext()))
               << "--stage: found '" << rule << "', expected " << expected;
    std::optional<dist::PlanSettings> decided = chooseStages(module, given);
    if (!decided)
      return failure();
    decided->pipeline.rules = given.rules;
    if (decided->pipeline.firstLayers.empty())
      decided->pipeline.firstLayers = given.firstLayers;
    return stages::applyStages(module, *decided);
  }
};

} // namespace
} // namespace partita::planner
