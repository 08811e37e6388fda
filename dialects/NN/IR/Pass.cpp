//===- Pass.cpp - Forward, backward and update operations -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/IR/NNOps.h"

using namespace mlir;

namespace partita::nn {

Pass passOf(Operation *op) {
  auto mark = dyn_cast_or_null<PassAttr>(op->getDiscardableAttr(kPassAttr));
  return mark ? mark.getValue() : Pass::forward;
}

Pass passOf(Value value) {
  Operation *producer = value.getDefiningOp();
  return producer ? passOf(producer) : Pass::forward;
}

void setPass(Operation *op, Pass pass) {
  if (pass == passOf(op))
    return;
  if (pass == Pass::forward)
    op->removeDiscardableAttr(kPassAttr);
  else
    op->setDiscardableAttr(kPassAttr, PassAttr::get(op->getContext(), pass));
}

void hoistIntoUsersPass(Block &block) {
  for (Operation &user : llvm::reverse(block)) {
    Pass pass = passOf(&user);
    for (Value operand : user.getOperands())
      if (passOf(operand) > pass)
        setPass(operand.getDefiningOp(), pass);
  }
}

void PassBuilder::notifyOperationInserted(Operation *op, InsertPoint) {
  if (isa_and_nonnull<FunctionOpInterface>(op->getParentOp()))
    setPass(op, pass);
}

} // namespace partita::nn
