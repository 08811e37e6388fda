//===- StepOps.cpp - Modes and custom gradients ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"

using namespace mlir;
using namespace partita::nn;

bool AssignOp::isOfModel() {
  Operation *variable = SymbolTable::lookupSymbolIn(
      (*this)->getParentOfType<ModuleOp>(), getVariableAttr());
  return variable && variable->hasAttr(kWrittenAttr);
}

IterationSpace NoteViolationOp::getIterationSpace() {
  return pointwiseSpace(getOperation());
}

IterationSpace IncomingGradientOp::getIterationSpace() {
  return pointwiseSpace(getOperation());
}

LogicalResult CustomGradientOp::verify() {
  // C2
  for (Value gradient : getIncoming())
    if (!gradient.getDefiningOp<IncomingGradientOp>())
      return emitOpError("needs an nn.incoming_gradient for each value");
  return success();
}
