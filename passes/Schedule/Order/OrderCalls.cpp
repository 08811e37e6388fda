//===- OrderCalls.cpp - The calls of each pipeline rank -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Order/Passes.h"
#include "passes/Schedule/Order/StepProblem.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_ORDERCALLS
#include "passes/Schedule/Order/Passes.h.inc"
} // namespace partita

namespace {

/// Returns the micro-batches of a step that accumulates.
FailureOr<int64_t> countMicroBatches(ModuleOp module) {
  auto steps = dist::MicroStepsAttr::of(module);
  if (!steps || !llvm::all_equal(steps.getTrips().asArrayRef()))
    return module.emitError("has stages and functions of phase 'accumulate', "
                            "so it needs dist.micro_steps with equal trips");
  int64_t count = steps.getTrips()[0] + 1;
  if (count > dist::PipelineAttr::kMostMicroBatches)
    return module.emitError()
           << "a step has " << count << " micro-batches, and a pipeline takes "
           << "at most " << dist::PipelineAttr::kMostMicroBatches
           << "; try a larger --micro-batch or a smaller --batch";
  return count;
}

struct OrderCallsPass : partita::impl::OrderCallsBase<OrderCallsPass> {
  void runOnOperation() override {
    if (pipeline::needsPipelineSchedule(getOperation()) && failed(order()))
      signalPassFailure();
  }

  LogicalResult order() {
    ModuleOp module = getOperation();
    FailureOr<pipeline::StepProblem> step = pipeline::readStepProblem(module);
    if (failed(step))
      return failure();
    FailureOr<int64_t> count =
        step->hasLastCalls ? countMicroBatches(module) : int64_t(1);
    if (failed(count))
      return failure();
    step->problem.microBatches = *count;
    std::optional<pipeline::Schedule> schedule =
        pipeline::schedule(step->problem);
    if (!schedule)
      return module.emitError("has channels that form a cycle, so no order of "
                              "calls can run its stages");
    for (std::vector<pipeline::Action> &actions : schedule->actions)
      llvm::erase_if(actions, std::mem_fn(&pipeline::Action::isTransfer));
    pipeline::writeSchedules(*step, schedule->actions);
    return success();
  }
};

} // namespace
