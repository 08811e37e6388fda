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

/// Marks the copy of a forward operation in the backward pass. CSE cannot merge
/// it with the original, and passes neither hoist it nor fuse it with
/// gradients.
inline constexpr llvm::StringLiteral kRecomputedAttr =
    NNDialect::RecomputedAttrHelper::getNameStr();

inline bool isRecomputed(mlir::Operation *op) {
  return op->hasAttr(kRecomputedAttr);
}

/// Marks a copy of a cheap operation that is to be fused with its users. Its
/// value, a number, keeps CSE from merging it with other copies.
inline constexpr llvm::StringLiteral kRematerializedAttr =
    NNDialect::RematerializedAttrHelper::getNameStr();

/// Marks the operations that turn a stored weight into what one user reads.
/// They stay right before that user. The value numbers the users of the weight,
/// which keeps CSE from merging their copies.
inline constexpr llvm::StringLiteral kDecodedAttr =
    NNDialect::DecodedAttrHelper::getNameStr();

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

/// Marks `made` as `origin`, which it is made from, is marked.
inline void inheritRecomputed(mlir::Operation *origin, mlir::Operation *made) {
  for (llvm::StringRef name :
       {kRecomputedAttr, kRematerializedAttr, kDecodedAttr})
    if (mlir::Attribute mark = origin->getAttr(name))
      made->setAttr(name, mark);
}

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_RECOMPUTED_H
