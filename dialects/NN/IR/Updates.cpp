//===- Updates.cpp - nn.update and its short forms ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Passes see all three operations through these functions.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Updates.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/Optimizers/UpdateFormula.h"

using namespace mlir;

namespace partita::nn {

bool isUpdate(Operation *op) { return isa<UpdateOp, SgdOp, AdamOp>(op); }

Operation *buildUpdate(OpBuilder &builder, Location loc, StringRef optimizer,
                       DictionaryAttr hyperparameters,
                       FlatSymbolRefAttr variable, ArrayRef<Attribute> states,
                       Value grad, FlatSymbolRefAttr unscale) {
  std::string kernel = findOptimizer(optimizer)->kernel();
  SmallVector<StringRef> stateAttributes;
  if (kernel == SgdOp::getOperationName())
    stateAttributes = {"state"};
  else if (kernel == AdamOp::getOperationName())
    stateAttributes = {"first_moment", "second_moment"};
  if (stateAttributes.empty() || hyperparameters.contains(kAverage) ||
      hyperparameters.contains(kSchedule.name))
    return builder.create<UpdateOp>(
        loc, builder.getStringAttr(StringRef(kernel).split('.').second),
        hyperparameters, variable, builder.getArrayAttr(states), grad, unscale);
  OperationState shortForm(loc, kernel, grad, {}, hyperparameters.getValue());
  shortForm.addAttribute("variable", variable);
  for (auto [name, state] : llvm::zip(stateAttributes, states))
    shortForm.addAttribute(name, state);
  if (unscale)
    shortForm.addAttribute("unscale", unscale);
  return builder.create(shortForm);
}

StringAttr updateKernel(Operation *update) {
  if (auto general = dyn_cast<UpdateOp>(update))
    return StringAttr::get(update->getContext(),
                           "nn." + general.getOptimizer());
  return update->getName().getIdentifier();
}

StringRef updatedVariable(Operation *update) {
  return update->getAttrOfType<FlatSymbolRefAttr>("variable").getValue();
}

SmallVector<StringRef> updatedStates(Operation *update) {
  if (auto general = dyn_cast<UpdateOp>(update))
    return llvm::to_vector(
        general.getStates().getAsValueRange<FlatSymbolRefAttr>());
  if (auto adam = dyn_cast<AdamOp>(update))
    return {adam.getFirstMoment(), adam.getSecondMoment()};
  if (auto state = cast<SgdOp>(update).getState())
    return {*state};
  return {};
}

SmallVector<StringRef> updateStateNames(Operation *update) {
  DictionaryAttr params = updateParameters(update);
  const Optimizer &optimizer = optimizerOf(update);
  return UpdateFormula(optimizer, optimizer.fromAttributes(params)).stateNames;
}

StringRef unscaleOf(Operation *update) {
  auto unscale = update->getAttrOfType<FlatSymbolRefAttr>("unscale");
  return unscale ? unscale.getValue() : StringRef();
}

DictionaryAttr updateParameters(Operation *update) {
  NamedAttrList parameters;
  if (auto general = dyn_cast<UpdateOp>(update)) {
    parameters = general.getHyperparameters();
    for (NamedAttribute attribute : update->getDiscardableAttrs())
      parameters.set(attribute.getName(), attribute.getValue());
  } else {
    for (NamedAttribute attribute : update->getAttrDictionary())
      if (!isa<FlatSymbolRefAttr>(attribute.getValue()))
        parameters.append(attribute);
  }
  parameters.erase(kPassAttr);
  return parameters.getDictionary(update->getContext());
}

} // namespace partita::nn
