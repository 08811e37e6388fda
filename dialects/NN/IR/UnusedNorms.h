//===- UnusedNorms.h - Batch norms that the loss does not use ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// nn.batch_norm is pure until partita-expand-training spells out the update of
// its running statistics. One whose result nothing needs is marked, so that it
// lives until then.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_UNUSEDNORMS_H
#define PARTITA_DIALECTS_NN_IR_UNUSEDNORMS_H

#include "mlir/Interfaces/SideEffectInterfaces.h"

namespace partita::nn {

/// Marks a batch norm that training runs for its running statistics alone.
inline constexpr llvm::StringLiteral kUnusedNormAttr = "for_statistics";

/// Returns true if `op` can be erased without a change to training.
inline bool isDead(mlir::Operation *op) {
  return mlir::isOpTriviallyDead(op) && !op->hasAttr(kUnusedNormAttr);
}

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_UNUSEDNORMS_H
