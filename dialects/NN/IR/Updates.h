//===- Updates.h - The optimizer of an update -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_UPDATES_H
#define PARTITA_DIALECTS_NN_IR_UPDATES_H

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/Optimizers/Optimizer.h"

namespace partita::nn {

inline const Optimizer &optimizerOf(mlir::Operation *update) {
  return *optimizerOfKernel(updateKernel(update), updateParameters(update));
}

/// True if `op` is an update that reads a direction in place of its gradient.
inline bool followsDirection(mlir::Operation *op) {
  return llvm::isa<UpdateOp>(op) && optimizerOf(op).hasDirection();
}

/// Returns the shape that a variable has in files, and so for an optimizer.
/// Rewrites for some plans give it another.
inline llvm::ArrayRef<int64_t> savedShapeOf(VariableOp variable) {
  auto saved =
      variable->getAttrOfType<mlir::DenseI64ArrayAttr>(kSavedShapeAttr);
  return saved ? saved.asArrayRef() : variable.getTensorType().getShape();
}

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_UPDATES_H
