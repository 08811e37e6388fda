//===- PlaceTransfers.cpp - Transfers between the calls -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Order/CallOrders.h"
#include "passes/Schedule/Order/Passes.h"
#include "passes/Schedule/Order/StepProblem.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_PLACETRANSFERS
#include "passes/Schedule/Order/Passes.h.inc"
} // namespace partita

namespace {

bool isSameCall(const pipeline::Call &a, const pipeline::Call &b) {
  return a.kind == b.kind && a.stage == b.stage && a.microBatch == b.microBatch;
}

/// Returns the calls of each pipeline rank, and sets the micro-batches of the
/// problem. The verifier has checked each schedule on its own.
FailureOr<pipeline::CallOrders> readOrders(pipeline::StepProblem &step) {
  pipeline::Problem &problem = step.problem;
  pipeline::CallOrders orders;
  for (auto [pipeRank, classes] : llvm::enumerate(step.classes))
    for (spmd::ClassOp rankClass : classes) {
      spmd::ScheduleOp schedule = rankClass.getSchedule();
      if (!schedule)
        return rankClass.emitOpError(
            "has no schedule; run partita-order-calls first");
      int64_t count = schedule.getNumMicroBatches();
      if (orders.empty())
        problem.microBatches = step.hasLastCalls ? count : 1;
      if (count != problem.microBatches)
        return schedule.emitOpError()
               << "runs " << count << " micro-batches, expected "
               << problem.microBatches;
      std::vector<pipeline::Call> calls = pipeline::callsOf(schedule);
      if (calls.size() !=
          pipeline::fragmentsOf(problem, int64_t(pipeRank)).size() * count)
        return schedule.emitOpError(
            "must have weights calls exactly if the order is zero_bubble");
      if (orders.size() == pipeRank)
        orders.push_back(std::move(calls));
      else if (!std::equal(calls.begin(), calls.end(), orders.back().begin(),
                           isSameCall))
        return schedule.emitOpError()
               << "differs from that of @" << classes.front().getSymName()
               << "; the classes of pipeline rank " << pipeRank
               << " must make the same calls in the same order";
    }
  return orders;
}

LogicalResult reportCycle(const pipeline::StepProblem &step,
                          ArrayRef<pipeline::Blocked> cycle) {
  const pipeline::Problem &problem = step.problem;
  auto scheduleAt = [&](const pipeline::Blocked &blocked) {
    spmd::ClassOp first =
        step.classes[problem.placement[blocked.call.stage]].front();
    return first.getSchedule();
  };
  InFlightDiagnostic error = emitError(
      scheduleAt(cycle.front()).getLoc(),
      "the pipeline ranks wait for each other; move one of the calls that are "
      "waited for ahead of the call at which its rank stands");
  for (const pipeline::Blocked &blocked : cycle) {
    pipeline::Fragment from = problem.channels[blocked.message.channel].from;
    error.attachNote(scheduleAt(blocked).getLoc())
        << "pipeline rank " << problem.placement[blocked.call.stage]
        << " stands at '" << describe(blocked.call) << "', and waits for '"
        << pipeline::describe(
               {from.kind, from.stage, blocked.message.microBatch})
        << "' of pipeline rank " << problem.placement[from.stage];
  }
  return error;
}

struct PlaceTransfersPass
    : partita::impl::PlaceTransfersBase<PlaceTransfersPass> {
  void runOnOperation() override {
    if (pipeline::needsPipelineSchedule(getOperation()) && failed(place()))
      signalPassFailure();
  }

  LogicalResult place() {
    FailureOr<pipeline::StepProblem> step =
        pipeline::readStepProblem(getOperation());
    if (failed(step))
      return failure();
    FailureOr<pipeline::CallOrders> orders = readOrders(*step);
    if (failed(orders))
      return failure();
    std::vector<pipeline::Blocked> cycle;
    std::optional<pipeline::Schedule> schedule =
        pipeline::placeTransfers(step->problem, *orders, &cycle);
    if (!schedule)
      return reportCycle(*step, cycle);
    pipeline::writeSchedules(*step, schedule->actions);
    return success();
  }
};

} // namespace
