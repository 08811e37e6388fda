//===- Modes.cpp - Training mode and eval mode ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/Modes.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/UnusedNorms.h"
#include "llvm/ADT/SetVector.h"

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

void partita::specializeForMode(func::FuncOp function, bool training,
                                bool hasGradients) {
  bool isChanged = false;
  for (Operation &op : llvm::make_early_inc_range(function.front())) {
    if (!training && op.removeAttr(kUnusedNormAttr))
      isChanged = true;
    if (auto question = dyn_cast<IsTrainingOp>(op))
      answer(question, training);
    else if (isa<CustomGradientOp>(op) ? hasGradients
                                       : training || !isa<AssignOp>(op))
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

std::optional<bool> partita::isDropoutOff(Value condition, bool training) {
  if (tensorType(condition).getRank() != 0)
    return std::nullopt;
  if (auto constant = condition.getDefiningOp<ConstantOp>())
    return cast<DenseElementsAttr>(constant.getValue()).getSplatValue<bool>();
  while (auto reshape = condition.getDefiningOp<ReshapeOp>())
    condition = reshape.getX();
  auto compare = condition.getDefiningOp<CompareOp>();
  auto dropout = compare ? compare.getA().getDefiningOp<DropoutOp>() : nullptr;
  if (!dropout || compare.getPredicate() != Predicate::eq ||
      splatValue(dropout.getX()) != 1.0 || splatValue(compare.getB()) != 1.0)
    return std::nullopt;
  return !training || dropout.getRatio().isZero();
}

/// Returns the values from which training computes `results`.
static SetVector<Value> sourcesInTraining(ValueRange results) {
  SetVector<Value> sources(results.begin(), results.end());
  for (size_t i = 0; i < sources.size(); ++i) {
    Operation *op = sources[i].getDefiningOp();
    auto select = dyn_cast_or_null<SelectOp>(op);
    std::optional<bool> isOff;
    if (select)
      isOff = partita::isDropoutOff(select.getCondition(), /*training=*/true);
    if (isOff)
      sources.insert(*isOff ? select.getA() : select.getB());
    else if (op)
      sources.insert(op->operand_begin(), op->operand_end());
  }
  return sources;
}

void partita::keepNormsBeside(func::FuncOp step, Value loss) {
  SetVector<Value> ofLoss = sourcesInTraining(loss);
  for (Value each :
       sourcesInTraining(step.front().getTerminator()->getOperands()))
    if (auto norm = each.getDefiningOp<BatchNormOp>();
        norm && norm.getMode() != BatchNormMode::frozen &&
        !ofLoss.contains(each))
      norm->setAttr(kUnusedNormAttr, UnitAttr::get(step.getContext()));
}
