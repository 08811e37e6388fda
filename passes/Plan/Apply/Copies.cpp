//===- Copies.cpp - Rematerialized values in stages -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/Copies.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/NN/IR/Pass.h"
#include <map>

using namespace mlir;

namespace partita::stages {

/// Returns the forward operation that each copy repeats, where there is one.
static DenseMap<Operation *, Operation *>
findOriginals(const StepLayers &layers) {
  DenseMap<Operation *, Operation *> originals;
  // Constants and upcasts exist several times, so they tell nothing.
  auto keyOf = [&](Operation *op) {
    std::vector<const void *> key = {
        op->getName().getAsOpaquePointer(), op->getLoc().getAsOpaquePointer(),
        op->getPropertiesAsAttribute().getAsOpaquePointer(),
        op->getResult(0).getType().getAsOpaquePointer()};
    for (Value operand : op->getOperands()) {
      while (operand.getDefiningOp() && isUpcast(operand.getDefiningOp()))
        operand = operand.getDefiningOp()->getOperand(0);
      Operation *producer = operand.getDefiningOp();
      if (Operation *original = originals.lookup(producer))
        operand = original->getResult(0);
      auto constant = dyn_cast_or_null<nn::ConstantOp>(producer);
      key.push_back(constant
                        ? Attribute(constant.getValue()).getAsOpaquePointer()
                        : operand.getAsOpaquePointer());
    }
    return key;
  };
  std::map<std::vector<const void *>, Operation *> forward;
  for (Operation &op : layers.getStep().front()) {
    if (layers.layerOf(&op) < 0 || op.getNumResults() != 1 || isUpcast(&op))
      continue;
    if (nn::isForward(&op))
      forward.emplace(keyOf(&op), &op);
    else if (layers.isCopy(&op))
      if (auto found = forward.find(keyOf(&op)); found != forward.end())
        originals[&op] = found->second;
  }
  return originals;
}

void localizeCopies(const StepLayers &layers) {
  DenseMap<Operation *, Operation *> originals = findOriginals(layers);
  SmallVector<Operation *> copies;
  for (Operation &op : llvm::reverse(layers.getStep().front()))
    if (layers.isCopy(&op))
      copies.push_back(&op);
  bool hasErased = false;
  for (Operation *copy : copies) {
    std::map<int64_t, SmallVector<OpOperand *>> uses;
    for (OpOperand &use : copy->getUses())
      uses[dist::stageOf(use.getOwner()).value_or(0)].push_back(&use);
    Operation *original = originals.lookup(copy);
    bool isTaken = false;
    for (const auto &[stage, ofStage] : uses) {
      Operation *own = original;
      if (!original || dist::stageOf(original) >= stage) {
        own =
            std::exchange(isTaken, true) ? OpBuilder(copy).clone(*copy) : copy;
        dist::setStage(own, stage);
      }
      for (OpOperand *use : ofStage)
        use->set(own->getResult(cast<OpResult>(use->get()).getResultNumber()));
    }
    if (!isTaken) {
      copy->erase();
      hasErased = true;
    }
  }
  if (hasErased)
    nn::eraseDeadOperations(layers.getStep());
}

} // namespace partita::stages
