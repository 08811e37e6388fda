//===- FunctionSchedule.h - The scheduled form of one function -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// From operations on tensors to launches, communications and events on the
// buffers that FunctionMemory has given them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_FUNCTIONSCHEDULE_H
#define PARTITA_PASSES_SCHEDULE_FUNCTIONSCHEDULE_H

#include "passes/Schedule/BucketSchedule.h"
#include "llvm/ADT/StringSet.h"

namespace partita {

/// What the scheduled functions of a class have in common.
struct ClassContext {
  const ClassMemory &memory;
  const CommunicationOrder &order;
  /// The names of the inputs and variables that some class uses.
  const llvm::StringSet<> &lasting;
};

/// Writes the scheduled form of a function that is no training step in front of
/// it.
void scheduleFunction(const ClassContext &context,
                      const FunctionMemory &function);

/// Writes the fragments of a class's step as one function in front of `last`.
/// `loop` is null if the step has one micro-batch, and `directions` if no
/// update needs one.
void scheduleStep(const ClassContext &context, const FunctionMemory *loop,
                  const FunctionMemory &last, const FunctionMemory *directions,
                  const Rings &rings);

/// Inserts the function that makes the 16-bit copies of a class, if it has any,
/// behind the scheduled forms of its `functions`.
void scheduleRefresh(const ClassContext &context, spmd::ClassOp classOp,
                     llvm::ArrayRef<mlir::func::FuncOp> functions);

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_FUNCTIONSCHEDULE_H
