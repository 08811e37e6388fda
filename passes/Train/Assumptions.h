//===- Assumptions.h - Checks of what a graph relies on ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_ASSUMPTIONS_H
#define PARTITA_PASSES_TRAIN_ASSUMPTIONS_H

#include "mlir/IR/BuiltinOps.h"

namespace partita {

/// Replaces each nn.assume of @step, @eval and @predict by operations that find
/// the samples which break it, and an nn.note_violation of these.
mlir::LogicalResult lowerAssumptions(mlir::ModuleOp module);

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_ASSUMPTIONS_H
