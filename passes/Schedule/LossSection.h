//===- LossSection.h - Where the loss of a step begins and ends -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A step has three sections, which readers of the emitted program and traces
// see: "forward", "loss" and "backward".
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_LOSSSECTION_H
#define PARTITA_PASSES_SCHEDULE_LOSSSECTION_H

#include "passes/Schedule/BufferAssignment.h"

namespace partita {

/// What computes the loss without interruption up to the value that is
/// returned. Single operations of it may stand before, where they fill the time
/// that something travels.
class LossSection {
public:
  /// Of a function without a loss: all of it is "forward".
  LossSection() = default;
  /// Of the function of a step.
  LossSection(mlir::func::FuncOp step, const FunctionMemory &memory);

  /// The section of the operation with this number (FunctionMemory::indexOf).
  spmd::Section of(int64_t index) const {
    if (end < 0 || index < begin)
      return spmd::Section::forward;
    return index <= end ? spmd::Section::loss : spmd::Section::backward;
  }

private:
  /// First and last operation; -1 for none.
  int64_t begin = -1, end = -1;
};

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_LOSSSECTION_H
