//===- Recomputed.cpp - Forward operations that run again -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Recomputed.h"
#include "dialects/NN/IR/NNOps.h"

using namespace mlir;

bool partita::nn::dependsOnExactBits(Operation *op) {
  if (!isa<CompareOp, SignOp, TopKOp>(op) ||
      !isa<FloatType>(tensorType(op->getOperand(0)).getElementType()))
    return false;
  auto relatesTensors = [](Operation *pair) {
    return isa_and_nonnull<CompareOp, SubOp, DivOp>(pair) &&
           pair->getOperand(0) != pair->getOperand(1) &&
           !splatValue(pair->getOperand(0)) && !splatValue(pair->getOperand(1));
  };
  // The comparison may also be written as `x - max(x) >= 0`.
  return isa<TopKOp>(op) || relatesTensors(op) ||
         llvm::any_of(op->getOperands(), [&](Value operand) {
           return relatesTensors(operand.getDefiningOp());
         });
}
