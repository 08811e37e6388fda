//===- Splits.cpp - What passes of the plan phase share -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Rewrites and synchronisation.
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/Splits.h"
#include "dialects/Dist/Interfaces/PartialSums.h"
#include "dialects/Dist/Interfaces/ValueLayouts.h"
#include "dialects/NN/IR/Pass.h"

using namespace mlir;
using namespace partita;
using namespace partita::dist;

Operation *partita::plan::separateBias(nn::ConvOp conv) {
  nn::PassBuilder builder(conv);
  builder.setInsertionPointAfter(conv);
  SmallVector<int64_t> shape(nn::tensorType(conv.getY()).getRank(), 1);
  shape[1] = nn::tensorType(conv.getY()).getDimSize(1);
  auto type = RankedTensorType::get(
      shape, nn::tensorType(conv.getY()).getElementType());
  Value bias =
      builder.create<nn::ReshapeOp>(conv.getLoc(), type, conv.getBias());
  conv.getBiasMutable().clear();
  auto sum = builder.create<nn::AddOp>(conv.getLoc(), conv.getY(), bias);
  conv.getY().replaceAllUsesExcept(sum.getY(), sum);
  return sum;
}

/// The sums and pads that do nothing but finish a parameter's gradient. If they
/// work on partial sums, the gradient is reduced once, at its own size.
static SmallVector<Operation *> gradientTails(func::FuncOp function) {
  SmallVector<Value> pending;
  for (Operation &op : function.front())
    if (nn::isUpdate(&op))
      pending.push_back(op.getOperand(0));
  SmallVector<Operation *> tails;
  while (!pending.empty()) {
    Operation *op = pending.pop_back_val().getDefiningOp();
    if (!op || !op->hasOneUse())
      continue;
    bool isTail = canWorkOnPartials(op) && op->getOperand(0).hasOneUse();
    if (isTail)
      tails.push_back(op);
    if (isTail || isa<nn::AddOp, nn::ReshapeOp, nn::TransposeOp>(op))
      llvm::append_range(pending, op->getOperands());
  }
  return tails;
}

void partita::plan::setSynchronisation(ModuleOp module, GridAttr grid) {
  MLIRContext *context = module.getContext();
  llvm::StringMap<SmallVector<StringAttr>> axes;
  for (auto function : module.getOps<func::FuncOp>()) {
    SmallVector<Operation *> tails = gradientTails(function);
    for (Operation *op : tails)
      op->setAttr(kOnPartialsAttr, UnitAttr::get(context));
    FailureOr<ValueLayouts> layouts = ValueLayouts::compute(function, grid);
    if (failed(layouts))
      return;
    for (Operation *op : tails)
      if (layouts->of(op).operands[0].getPartial().empty())
        op->removeAttr(kOnPartialsAttr);
    function.walk([&](Operation *op) {
      if (nn::isUpdate(op))
        axes[nn::updatedVariable(op)] = SmallVector<StringAttr>(
            layouts->of(op->getOperand(0)).getPartial());
    });
  }
  for (auto variable : module.getOps<nn::VariableOp>())
    if (variable.getRole() == nn::Role::parameter)
      variable->setAttr(kSyncAttr,
                        SyncAttr::get(context, SyncMethod::all_reduce,
                                      axes.lookup(variable.getSymName()),
                                      Algorithm::automatic));
}
