//===- Logits.h - From logits back to their layer ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_LOGITS_H
#define PARTITA_DIALECTS_NN_IR_LOGITS_H

#include "dialects/NN/IR/NNOps.h"

namespace partita::nn {

/// Returns what `logits` were before reshapes, casts, scalar factors and soft
/// caps, which a fused loss head takes in.
inline mlir::Value beforeScalesAndCaps(mlir::Value logits) {
  while (mlir::Operation *op = logits.getDefiningOp()) {
    auto isScalar = [&](unsigned i) {
      return tensorType(op->getOperand(i)).getNumElements() == 1;
    };
    if (llvm::isa<ReshapeOp, CastOp, TanhOp>(op) ||
        (llvm::isa<MulOp, DivOp>(op) && isScalar(1)))
      logits = op->getOperand(0);
    else if (llvm::isa<MulOp>(op) && isScalar(0))
      logits = op->getOperand(1);
    else
      break;
  }
  return logits;
}

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_LOGITS_H
