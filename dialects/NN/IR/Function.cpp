//===- Function.cpp - A step that its caller drives -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Signature.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::nn {

static DictionaryAttr formAttrOf(Operation *op) {
  auto module = dyn_cast<ModuleOp>(op);
  if (!module)
    module = op->getParentOfType<ModuleOp>();
  return module ? module->getAttrOfType<DictionaryAttr>(kFunctionAttr)
                : nullptr;
}

bool compilesToFunction(Operation *moduleOrInner) {
  return formAttrOf(moduleOrInner) != nullptr;
}

static SmallVector<StringRef, 3> layoutNames() {
  return llvm::to_vector<3>(llvm::split(choicesOf(CallerLayout()), '|'));
}

std::optional<FunctionForm> FunctionForm::of(Operation *moduleOrInner) {
  const DictionaryAttr entries = formAttrOf(moduleOrInner);
  if (!entries)
    return std::nullopt;
  FunctionForm form;
  for (auto [number, name] : llvm::enumerate(layoutNames())) {
    if (entries.get("weights") == StringAttr::get(entries.getContext(), name))
      form.weights = CallerLayout(number);
    if (entries.get("data") == StringAttr::get(entries.getContext(), name))
      form.data = CallerLayout(number);
  }
  form.evaluates = entries.contains("evaluates");
  return form;
}

void FunctionForm::recordOn(ModuleOp module) const {
  Builder builder(module);
  NamedAttrList entries;
  entries.set("weights", builder.getStringAttr(layoutNames()[size_t(weights)]));
  entries.set("data", builder.getStringAttr(layoutNames()[size_t(data)]));
  if (evaluates)
    entries.set("evaluates", builder.getUnitAttr());
  module->setAttr(kFunctionAttr, entries.getDictionary(module.getContext()));
}

StringAttr gradientSubjectOf(Value argument) {
  auto own = dyn_cast<BlockArgument>(argument);
  if (!own || !isa_and_nonnull<func::FuncOp>(own.getOwner()->getParentOp()))
    return nullptr;
  return attrOf<StringAttr>(own, kGradientOfAttr);
}

StringAttr gradientSubjectOf(OpOperand &returned) {
  auto exit = dyn_cast<func::ReturnOp>(returned.getOwner());
  if (!exit)
    return nullptr;
  auto function = cast<func::FuncOp>(exit->getParentOp());
  // A pass may return more than the type says while it runs.
  if (returned.getOperandNumber() >= function.getNumResults())
    return nullptr;
  return function.getResultAttrOfType<StringAttr>(returned.getOperandNumber(),
                                                  kGradientOfAttr);
}

Pass passOfUse(OpOperand &use) {
  return gradientSubjectOf(use) ? Pass::backward : passOf(use.getOwner());
}

unsigned addGradientResult(FunctionOpInterface step, Value gradient,
                           StringRef subject) {
  auto function = cast<func::FuncOp>(step.getOperation());
  std::string name = (subject + ".grad").str();
  while (findResult(function, name))
    name += "_";
  const unsigned number = function.getNumResults();
  addResult(function, gradient, name);
  function.setResultAttr(number, kGradientOfAttr,
                         StringAttr::get(function.getContext(), subject));
  return number;
}

bool isSmallGradient(Type type) {
  constexpr int64_t kMostBytes = 64 << 10;
  return byteSize(cast<RankedTensorType>(type)) <= kMostBytes;
}

} // namespace partita::nn
