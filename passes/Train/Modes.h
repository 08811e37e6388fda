//===- Modes.h - Training mode and eval mode --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_MODES_H
#define PARTITA_PASSES_TRAIN_MODES_H

#include "mlir/Dialect/Func/IR/FuncOps.h"
#include <optional>

namespace partita {

/// Keeps of a copy of the model what runs in one mode. Evaluation writes no
/// tensor. Gradient rules stay only if the copy `hasGradients`.
void specializeForMode(mlir::func::FuncOp function, bool training,
                       bool hasGradients);

/// Returns the value of a scalar condition that only asks whether dropout is
/// off. ONNX has no other way to ask for the mode, so the Python package
/// compares 1 with its dropout; with `--dropout off` that is a constant.
std::optional<bool> isDropoutOff(mlir::Value condition, bool training);

/// Marks the batch norms that `step` runs for other results than `loss`, so
/// that they still update their statistics when those results are gone.
void keepNormsBeside(mlir::func::FuncOp step, mlir::Value loss);

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_MODES_H
