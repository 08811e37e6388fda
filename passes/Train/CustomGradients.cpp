//===- CustomGradients.cpp - A model's own gradient rules -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/CustomGradients.h"
#include "mlir/IR/IRMapping.h"
#include "llvm/ADT/SetVector.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

static bool isAmong(OpOperand &use, OperandRange operands) {
  return !operands.empty() &&
         use.getOperandNumber() - operands.getBeginOperandIndex() <
             operands.size();
}

CustomGradients::CustomGradients(Block &forward) {
  auto isOfRule = [&](OpOperand &use) {
    auto custom = dyn_cast<CustomGradientOp>(use.getOwner());
    return ofRules.contains(use.getOwner()) ||
           (custom && isAmong(use, custom.getOutgoing()));
  };
  for (Operation &op : llvm::reverse(forward.without_terminator()))
    if (isMemoryEffectFree(&op) && llvm::all_of(op.getUses(), isOfRule))
      ofRules.insert(&op);
}

SmallVector<Value>
CustomGradients::inlineRule(OpBuilder &builder, CustomGradientOp op,
                            ArrayRef<Value> resultGradients) const {
  IRMapping mapping;
  for (auto [placeholder, gradient] :
       llvm::zip_equal(op.getIncoming(), resultGradients)) {
    auto zeros = cast<ElementsAttr>(builder.getZeroAttr(placeholder.getType()));
    mapping.map(placeholder,
                gradient ? gradient
                         : builder.create<ConstantOp>(op.getLoc(), zeros));
  }

  llvm::SetVector<Operation *> found;
  auto addProducers = [&](ValueRange values) {
    for (Value value : values)
      if (!mapping.contains(value) && ofRules.contains(value.getDefiningOp()))
        found.insert(value.getDefiningOp());
  };
  addProducers(op.getOutgoing());
  for (size_t done = 0; done < found.size();)
    addProducers(found[done++]->getOperands());
  auto rule = found.takeVector();
  llvm::sort(rule,
             [](Operation *a, Operation *b) { return a->isBeforeInBlock(b); });
  for (Operation *each : rule)
    builder.clone(*each, mapping);
  return llvm::map_to_vector(op.getOutgoing(), [&](Value gradient) {
    return mapping.lookupOrDefault(gradient);
  });
}
