//===- StepOrder.h - The order in which a step runs -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Buffer assignment, verifier, simulator, certificate and emitter all read the
// structure of a step through these functions.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_SPMD_IR_STEPORDER_H
#define PARTITA_DIALECTS_SPMD_IR_STEPORDER_H

#include "dialects/SPMD/IR/SPMDDialect.h"
#include <map>

namespace partita::spmd {

/// The launches, collectives, transfers and events of a scheduled function,
/// each once and in the order of the text.
llvm::SmallVector<mlir::Operation *> actionsOf(mlir::func::FuncOp function);

/// Those of `actionsOf` that are an `OpT`.
template <typename OpT>
llvm::SmallVector<OpT> actionsOf(mlir::func::FuncOp function) {
  llvm::SmallVector<OpT> found;
  for (mlir::Operation *op : actionsOf(function))
    if (auto typed = llvm::dyn_cast<OpT>(op))
      found.push_back(typed);
  return found;
}

/// The schedule that calls the fragments of `function`, or null.
ScheduleOp scheduleOf(mlir::func::FuncOp function);

/// The fragment of a scheduled step that `call` runs, or null.
FragmentOp findFragment(mlir::func::FuncOp step, CallOp call);

/// Whether a function waits for communication of the previous step. If no class
/// does, the host waits for both streams between steps.
bool overlapsSteps(mlir::func::FuncOp function);

/// Returns "forward", "last_backward" and so on.
std::string fragmentName(FragmentKind kind, bool isLast);

/// Whether calls of this kind work on a micro-batch.
inline bool takesMicroBatch(FragmentKind kind) {
  return kind != FragmentKind::prologue && kind != FragmentKind::update;
}

/// The mailboxes of a scheduled function by channel, in the order of the text.
using Mailboxes = std::map<int64_t, llvm::SmallVector<BufferOp, 1>>;
Mailboxes mailboxesOf(mlir::func::FuncOp function);

/// The first byte of a buffer for a micro-batch in a slot.
inline int64_t offsetOf(BufferOp buffer, int64_t microBatch, int64_t slot = 0) {
  auto offset = int64_t(buffer.getOffset());
  mlir::IntegerAttr stride = buffer.getStrideAttr();
  if (!stride)
    return offset;
  int64_t depth = buffer.getDepth();
  return offset + (depth > 0 ? microBatch % depth : slot) * stride.getInt();
}

/// One run of a fragment, of a transfer in a schedule, or of a whole function
/// that has no schedule.
struct FragmentRun {
  /// Null for a transfer, and for a whole function, which counts as a forward
  /// call.
  CallOp call;
  /// Unset for a transfer, which is then the only action. `microBatch` is what
  /// its trip adds to the micro-batches of the messages.
  std::optional<FragmentKind> kind = FragmentKind::forward;
  llvm::SmallVector<mlir::Operation *> actions;
  int64_t microBatch = 0, slot = 0, stage = 0;
  /// Whether the run begins by writing the inputs.
  bool loadsInputs = true;
  /// The trip of the enclosing spmd.repeat, if there is one.
  std::optional<int64_t> trip;
  /// The number of runs that this one stands for.
  int64_t times = 1;

  /// The first byte of a buffer in this run.
  int64_t offsetOf(BufferOp buffer) const {
    return spmd::offsetOf(buffer, microBatch, slot);
  }
};

/// The runs of one step in the order of issue. Of each spmd.repeat the first
/// `mostTrips` trips are listed, and the last of these stands for the rest.
/// A pipeline has all trips listed, since its rings and its ranks' loops need
/// not have the same period. Before the module is scheduled, calls have no
/// actions.
std::vector<FragmentRun> unroll(mlir::func::FuncOp function, int64_t mostTrips);
std::vector<FragmentRun> unroll(ScheduleOp schedule, int64_t mostTrips);

/// Creates a call that uses slot 0.
CallOp buildCall(mlir::OpBuilder &builder, mlir::Location loc,
                 FragmentKind kind, bool isLast = false,
                 std::optional<int64_t> microBatch = {}, int64_t stage = 0);

/// Gives a class that has a step the schedule that runs one micro-batch after
/// the other. Without `trips` the step has a single micro-batch; with them, so
/// many come before the last.
ScheduleOp buildSequentialSchedule(ClassOp rankClass,
                                   std::optional<int64_t> trips);

} // namespace partita::spmd

#endif // PARTITA_DIALECTS_SPMD_IR_STEPORDER_H
