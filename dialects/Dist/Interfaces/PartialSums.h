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

#include "dialects/NN/IR/NNOps.h"

namespace partita::dist {

/// Marks an operation that works on the partial sums of its operand.
inline constexpr llvm::StringLiteral kOnPartialsAttr = "dist.on_partials";

inline bool canWorkOnPartials(mlir::Operation *op) {
  if (auto reduce = llvm::dyn_cast<nn::ReduceOp>(op))
    return reduce.getKind() == nn::ReduceKind::sum && !reduce.getLocal();
  auto pad = llvm::dyn_cast<nn::PadOp>(op);
  return pad ? pad.getValue().isZero() : llvm::isa<nn::AccumulateOp>(op);
}

inline bool worksOnPartials(mlir::Operation *op) {
  return op->hasAttr(kOnPartialsAttr) && canWorkOnPartials(op);
}

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_PARTIALSUMS_H
