//===- StepProblem.h - The step of a module as a problem --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_ORDER_STEPPROBLEM_H
#define PARTITA_PASSES_SCHEDULE_ORDER_STEPPROBLEM_H

#include "dialects/SPMD/IR/SPMDDialect.h"
#include "passes/Schedule/Order/Schedule.h"

namespace partita::pipeline {

/// What the schedules of a partitioned module with stages depend on.
struct StepProblem {
  Problem problem;
  /// The number in the IR of each of the problem's channels, increasing.
  std::vector<int64_t> channelNumbers;
  /// The classes of each pipeline rank.
  std::vector<llvm::SmallVector<spmd::ClassOp>> classes;
  /// Whether the last micro-batch has fragments of its own.
  bool hasLastCalls = false;
};

inline Order orderOf(dist::PipelineOrder order) {
  if (order == dist::PipelineOrder::gpipe)
    return Order::gpipe;
  return order == dist::PipelineOrder::zero_bubble ? Order::zeroBubble
                                                   : Order::oneFOneB;
}

/// Whether a module has stages, and classes with a training step.
bool needsPipelineSchedule(mlir::ModuleOp module);

/// Finds the fragments and channels of all classes, and estimates their times
/// on the module's machine. The number of micro-batches is left to the caller.
/// Reports what does not fit together.
mlir::FailureOr<StepProblem> readStepProblem(mlir::ModuleOp module);

/// Returns the calls of a schedule that take a micro-batch.
std::vector<Call> callsOf(spmd::ScheduleOp schedule);

/// Gives each class the schedule of its pipeline rank, in place of any other.
void writeSchedules(const StepProblem &step,
                    llvm::ArrayRef<std::vector<Action>> actions);

/// Returns a call as the IR writes it: "backward stage 1 batch 0".
std::string describe(const Call &call);

} // namespace partita::pipeline

#endif // PARTITA_PASSES_SCHEDULE_ORDER_STEPPROBLEM_H
