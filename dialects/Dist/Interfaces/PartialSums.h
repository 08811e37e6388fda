//===- PartialSums.h - Operations on unreduced gradients --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A sum over positions or micro-steps, or a zero padding can be applied to each
// partial sum before they are reduced. The plan decides where that is done.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_PARTIALSUMS_H
#define PARTITA_DIALECTS_DIST_INTERFACES_PARTIALSUMS_H

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/NN/IR/NNOps.h"

namespace partita::dist {

inline bool canWorkOnPartials(mlir::Operation *op) {
  if (auto reduce = llvm::dyn_cast<nn::ReduceOp>(op))
    return reduce.getKind() == nn::ReduceKind::sum && !reduce.getLocal();
  auto pad = llvm::dyn_cast<nn::PadOp>(op);
  return pad ? pad.getValue().isZero() : llvm::isa<nn::AccumulateOp>(op);
}

inline bool worksOnPartials(mlir::Operation *op) {
  return op->hasAttr(kOnPartialsAttr) && canWorkOnPartials(op);
}

/// True if `op` is linear in all its operands together, so that it can pass
/// their partial sums on.
inline bool isLinear(mlir::Operation *op) {
  return llvm::isa<nn::AddOp, nn::SubOp, nn::NegOp, nn::ReshapeOp,
                   nn::TransposeOp>(op) ||
         worksOnPartials(op);
}

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_PARTIALSUMS_H
