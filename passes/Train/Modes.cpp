//===- Modes.cpp - Training mode and eval mode ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/Modes.h"
#include "dialects/NN/IR/NNOps.h"

using namespace mlir;
using namespace partita::nn;

static void answer(IsTrainingOp question, bool training) {
  for (Operation *user : llvm::to_vector(question->getUsers())) {
    auto select = dyn_cast<SelectOp>(user);
    if (!select || select.getCondition() != question.getY())
      continue;
    Value side = training ? select.getA() : select.getB();
    if (side.getType() == select.getType())
      select.replaceAllUsesWith(side);
  }
  Value constant = OpBuilder(question).create<ConstantOp>(
      question.getLoc(),
      DenseElementsAttr::get(tensorType(question.getY()), training));
  question.replaceAllUsesWith(constant);
}

void partita::specializeForMode(func::FuncOp function, bool training) {
  bool isChanged = false;
  for (Operation &op : llvm::make_early_inc_range(function.front())) {
    if (auto question = dyn_cast<IsTrainingOp>(op))
      answer(question, training);
    else if (training || !isa<AssignOp, CustomGradientOp>(op))
      continue;
    if (auto custom = dyn_cast<CustomGradientOp>(op))
      custom->replaceAllUsesWith(custom.getValues());
    op.erase();
    isChanged = true;
  }
  // A batch norm of the other mode must not update its statistics.
  if (isChanged)
    eraseDeadOperations(function);
}
