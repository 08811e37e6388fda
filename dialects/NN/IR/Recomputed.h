//===- Recomputed.h - Forward operations that run again ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_RECOMPUTED_H
#define PARTITA_DIALECTS_NN_IR_RECOMPUTED_H

#include "dialects/NN/IR/Pass.h"

namespace partita::nn {

inline bool isRecomputed(mlir::Operation *op) {
  return op->hasAttr(kRecomputedAttr);
}

inline bool isDecoded(mlir::Operation *op) {
  return op && op->hasAttr(kDecodedAttr);
}

/// True if `a` and `b` are one value, or one weight decoded twice.
inline bool isSameOrDecodedAgain(mlir::Value a, mlir::Value b) {
  mlir::Operation *first = a.getDefiningOp(), *second = b.getDefiningOp();
  return a == b ||
         (isDecoded(first) && isDecoded(second) && a.getType() == b.getType() &&
          first->getName() == second->getName() &&
          first->getPropertiesAsAttribute() ==
              second->getPropertiesAsAttribute() &&
          std::equal(first->operand_begin(), first->operand_end(),
                     second->operand_begin(), isSameOrDecodedAgain));
}

/// Returns the result of a copy of `op` that CSE does not merge with it. A
/// gradient finds the largest elements by such a copy of their maximum: its
/// operand may be recomputed, with other bits than the forward pass has seen.
inline mlir::Value computeAgain(mlir::OpBuilder &builder, mlir::Operation *op) {
  mlir::Operation *copy = builder.clone(*op);
  copy->setAttr(kRematerializedAttr, builder.getI64IntegerAttr(0));
  return copy->getResult(0);
}

/// True if `op` compares floats that may be equal by construction, as in
/// `x == max(x)`. Loops round differently, so the backward pass must read its
/// result and not compute it again.
bool dependsOnExactBits(mlir::Operation *op);

/// Marks `made` as `origin`, which it is made from, is marked.
inline void inheritRecomputed(mlir::Operation *origin, mlir::Operation *made) {
  for (llvm::StringRef name :
       {kRecomputedAttr, kRematerializedAttr, kDecodedAttr})
    if (mlir::Attribute mark = origin->getAttr(name))
      made->setAttr(name, mark);
}

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_RECOMPUTED_H
