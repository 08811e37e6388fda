//===- Pass.cpp - Forward, backward and update operations -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/NNOps.h"

using namespace mlir;

namespace partita::nn {

Pass passOf(Operation *op) {
  auto mark = dyn_cast_or_null<PassAttr>(op->getDiscardableAttr(kPassAttr));
  return mark ? mark.getValue() : Pass::forward;
}

Pass passOf(Value value) {
  if (Operation *producer = value.getDefiningOp())
    return passOf(producer);
  return gradientSubjectOf(value) ? Pass::backward : Pass::forward;
}

void setPass(Operation *op, Pass pass) {
  if (pass == passOf(op))
    return;
  if (pass == Pass::forward)
    op->removeDiscardableAttr(kPassAttr);
  else
    op->setDiscardableAttr(kPassAttr, PassAttr::get(op->getContext(), pass));
}

/// The gradients of a function's outputs do not exist before its backward call.
/// So what depends on them is backward, even if a rewrite has left it unmarked.
static void markUsersOfGivenGradients(Block &block) {
  SetVector<Value> late;
  for (BlockArgument argument : block.getArguments())
    if (gradientSubjectOf(argument))
      late.insert(argument);
  for (size_t i = 0; i < late.size(); ++i)
    for (Operation *user : late[i].getUsers()) {
      if (isForward(user) && !user->hasTrait<OpTrait::IsTerminator>())
        setPass(user, Pass::backward);
      late.insert(user->result_begin(), user->result_end());
    }
}

void hoistIntoUsersPass(Block &block) {
  markUsersOfGivenGradients(block);
  for (Operation &user : llvm::reverse(block))
    for (OpOperand &use : user.getOpOperands())
      if (Operation *producer = use.get().getDefiningOp();
          producer && passOf(producer) > passOfUse(use))
        setPass(producer, passOfUse(use));
}

void PassBuilder::notifyOperationInserted(Operation *op, InsertPoint) {
  if (isa_and_nonnull<FunctionOpInterface>(op->getParentOp()))
    setPass(op, pass);
}

} // namespace partita::nn
