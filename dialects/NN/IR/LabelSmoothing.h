//===- LabelSmoothing.h - Smoothed cross-entropy ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Shared by the built-in losses and those that a model contains.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_LABELSMOOTHING_H
#define PARTITA_DIALECTS_NN_IR_LABELSMOOTHING_H

#include "mlir/IR/Builders.h"

namespace partita::nn {

struct ClassScores {
  mlir::Value logits;
  int64_t axis;
  /// Of the classes; null where all are 1.
  mlir::Value weights;
  /// Whether the label of a position counts; null where all do.
  mlir::Value counted;
};

/// Mixes the loss against the uniform distribution into the weighted `losses`
/// of each position, as PyTorch does.
mlir::Value smoothLosses(mlir::OpBuilder &builder, mlir::Location loc,
                         mlir::Value losses, double smoothing,
                         const ClassScores &scores);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_LABELSMOOTHING_H
