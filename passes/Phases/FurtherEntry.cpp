//===- FurtherEntry.cpp - The phases of a further shape -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Phases/FurtherEntry.h"
#include "dialects/SPMD/IR/Entries.h"
#include "passes/Plan/Apply/Accumulation.h"
#include "passes/Plan/Apply/FollowPlan.h"
#include "passes/Plan/Apply/FollowState.h"
#include "passes/Plan/Apply/NormGroups.h"
#include "passes/Plan/Request/PlanWriter.h"

using namespace mlir;

namespace partita {

/// Builds the step of a further entry in the form that the leader's plan is
/// for.
static LogicalResult buildStep(FurtherEntry &entry, const plan::Plan &ofLeader,
                               PipelineOptions options) {
  // Sizes in the other layers are those of the leader, and would not suit.
  plan::Plan pins;
  pins.rewrites = ofLeader.rewrites;
  for (const plan::PlanLayer &layer : ofLeader.layers)
    if (layer.op.empty())
      pins.layers.push_back(layer);
  if (!pins.rewrites.empty())
    options.decisions = std::make_shared<const plan::Plan>(std::move(pins));
  ModuleOp module = *entry.module;
  if (failed(runPhase(module, Phase::train, options)))
    return failure();
  // Offloading moves only the tensors that some function uses.
  if (!entry.evaluates && !ofLeader.offloads())
    for (StringRef name : {"eval", "predict"})
      if (Operation *function = module.lookupSymbol(name))
        function->erase();
  return success();
}

/// Gives a further entry the plan of the leader, with micro-batches of its own.
static LogicalResult takePlan(FurtherEntry &entry, ModuleOp leader,
                              const PipelineOptions &given) {
  ModuleOp module = *entry.module;
  plan::Plan plan = plan::followPlan(leader, module);
  plan::noteLeaderState(leader, module);
  // An entry may have a graph of its own, with a metric that the leader lacks.
  if (given.merged().microBatch.empty() && !plan.microBatch.empty() &&
      !plan::tryAccumulation(module).change.empty())
    plan.microBatch.clear();
  // The user's micro-batches may be meant for batch norm, and a pipeline needs
  // many. Otherwise they are as large as the leader's memory allows.
  double scale =
      given.merged().microBatch.empty() ? entry.samplesPerLeaderSample : 1;
  if (plan.pipeline.hasStages())
    scale = std::min(scale, 1.0);
  if (!entry.trains)
    scale = std::min(entry.samplesPerLeaderSample, 1.0);
  for (int64_t &size : plan.microBatch)
    size = std::max<int64_t>(1, int64_t(double(size) * scale));
  if (int64_t bytes = given.exactBucketBytes()) {
    plan.bucketBytes = bytes;
    plan.hasExactBuckets = true;
  }
  PipelineOptions &options = entry.options;
  static_cast<plan::PlanRequest &>(options) = {};
  options.usePlan(std::move(plan));
  FailureOr<plan::Plan> arranged = options.toPlan(module.getContext());
  if (failed(arranged))
    return failure();
  arranged->isComplete = true;
  options.usePlan(std::move(*arranged));
  options.search = planner::SearchMode::off;
  if (failed(runPhase(module, Phase::plan, options)))
    return failure();
  return entry.trains ? plan::verifyNormGroups(
                            module, "leave out such batches, as by --drop-last")
                      : success();
}

LogicalResult runPhase(FurtherEntry &entry, Phase phase, ModuleOp leader,
                       const PipelineOptions &options, PhaseObserver observe) {
  if (phase == Phase::train)
    return success();
  if (phase == Phase::plan) {
    entry.options = options;
    if (!entry.loss.empty())
      entry.options.loss = entry.loss;
    entry.options.onLayerFound = nullptr;
    entry.options.onResolved = nullptr;
    return success(
        succeeded(buildStep(entry, plan::planOf(leader), entry.options)) &&
        observe(Phase::train) && succeeded(takePlan(entry, leader, options)) &&
        observe(phase));
  }
  if (phase == Phase::schedule)
    spmd::followState(leader, *entry.module);
  return success(succeeded(runPhase(*entry.module, phase, entry.options)) &&
                 observe(phase));
}

} // namespace partita
