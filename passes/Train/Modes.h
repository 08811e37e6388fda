//===- Modes.h - Training mode and eval mode --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_MODES_H
#define PARTITA_PASSES_TRAIN_MODES_H

#include "mlir/Dialect/Func/IR/FuncOps.h"

namespace partita {

/// Keeps of a copy of the model what runs in one mode. Evaluation writes no
/// tensor and needs no gradient rule.
void specializeForMode(mlir::func::FuncOp function, bool training);

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_MODES_H
