//===- VariableVerifiers.cpp - Rules of variables and updates -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Verifiers of variables, of the operations that name them, and of constants.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Encodings.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pretrained.h"
#include "dialects/NN/Optimizers/UpdateFormula.h"

using namespace mlir;
using namespace partita::nn;

namespace {

/// The variable that `symbol` names, or null after an error.
VariableOp findVariable(Operation *op, FlatSymbolRefAttr symbol,
                        SymbolTableCollection &symbols) {
  auto variable = symbols.lookupNearestSymbolFrom<VariableOp>(op, symbol);
  if (!variable)
    op->emitOpError() << "names " << symbol << ", which is no nn.variable";
  return variable;
}

/// Whether `part` can be a rank's part of `whole`: same element type and rank.
bool isPartOf(RankedTensorType part, RankedTensorType whole) {
  return part.getElementType() == whole.getElementType() &&
         part.getRank() == whole.getRank();
}

LogicalResult verifyUpdate(Operation *op, SymbolTableCollection &symbols) {
  auto symbol = FlatSymbolRefAttr::get(op->getContext(), updatedVariable(op));
  Value grad = op->getOperand(0);
  // C1
  VariableOp variable = findVariable(op, symbol, symbols);
  if (!variable)
    return failure();
  if (variable.getRole() != Role::parameter)
    return op->emitOpError()
           << "updates " << symbol << ", which is no "
           << "parameter but " << stringifyRole(variable.getRole());
  RankedTensorType stored = variable.getTensorType(), computed = stored;
  if (stored.getElementType().isBF16())
    computed = stored.clone(Float32Type::get(op->getContext()));
  if (!isPartOf(tensorType(grad), stored) &&
      !isPartOf(tensorType(grad), computed))
    return op->emitOpError()
           << "gradient has type " << grad.getType() << " but " << symbol
           << " is " << variable.getType();
  // C2
  DictionaryAttr params = updateParameters(op);
  const Optimizer *optimizer = optimizerOfKernel(updateKernel(op), params);
  std::string problem = optimizer->check(optimizer->fromAttributes(params));
  if (!problem.empty())
    return op->emitOpError(problem);
  // C3
  SmallVector<StringRef> states = updatedStates(op),
                         names = updateStateNames(op);
  if (states.size() != names.size())
    return op->emitOpError()
           << "needs the state variables [" << names
           << "] with these hyperparameters, found " << states.size();
  Type wanted = stored;
  for (auto [name, kind] : llvm::zip_equal(states, names)) {
    auto state = FlatSymbolRefAttr::get(op->getContext(), name);
    VariableOp moment = findVariable(op, state, symbols);
    if (!moment)
      return failure();
    Type element = moment.getTensorType().getElementType();
    if (kind == kAverage)
      wanted = stored;
    else if (updateKernel(op) == AdamOp::getOperationName() &&
             name == states.front() && element.isInteger(8))
      wanted = stored.clone(element);
    if (moment.getType() != wanted)
      return op->emitOpError()
             << "state " << state << " has type " << moment.getType()
             << ", expected that of " << symbol << ", " << wanted;
  }
  // C4
  auto unscale = op->getAttrOfType<FlatSymbolRefAttr>("unscale");
  if (!unscale)
    return success();
  variable = findVariable(op, unscale, symbols);
  if (!variable)
    return failure();
  auto expected = RankedTensorType::get({}, computed.getElementType());
  if (variable.getType() == expected)
    return success();
  return op->emitOpError() << "unscale " << unscale << " has type "
                           << variable.getType() << ", expected " << expected;
}

} // namespace

LogicalResult VariableOp::verify() {
  // C1
  auto type = dyn_cast<RankedTensorType>(getType());
  if (!type || !type.hasStaticShape())
    return emitOpError() << "needs a tensor type with a static shape, found "
                         << getType();
  if (isEncoded(*this) && failed(verifyEncoding(*this)))
    return failure();
  // C2
  type = initialTypeOf(*this);
  if (auto file = dyn_cast<FileAttr>(getInitial())) {
    if (file.getElement() && !isa<FloatType>(type.getElementType()))
      return emitOpError() << "is initialised by floating-point numbers, but "
                              "has type "
                           << type;
    if (file.getTransposed() && type.getRank() < 2)
      return emitOpError() << "is stored transposed, but " << type
                           << " is no matrix";
    RankedTensorType stored =
        file.getElement() ? type.clone(file.getElement()) : type;
    int64_t bytes = holdsFourBitCodes(file) ? (type.getNumElements() + 1) / 2
                                            : byteSize(stored);
    if (file.getLength() != bytes)
      return emitOpError() << "is initialised by " << file.getLength()
                           << " bytes of a file, but " << stored << " takes "
                           << bytes;
  } else if (isa<RandomAttr>(getInitial())) {
    if (!isa<FloatType>(type.getElementType()))
      return emitOpError() << "has a random initial value but no "
                              "floating-point type: "
                           << type;
  } else if (auto elements = dyn_cast<ElementsAttr>(getInitial())) {
    // A program rounds a weight to 16 bits as it loads it.
    bool isRounded =
        (getRole() == Role::frozen || getRole() == Role::parameter) &&
        elements.getElementType().isF32() &&
        isa<BFloat16Type, Float16Type>(type.getElementType()) &&
        elements.getShapedType().getShape() == type.getShape();
    if (elements.getType() != type && !isRounded)
      return emitOpError() << "initial value has type " << elements.getType()
                           << ", expected " << type;
  } else {
    return emitOpError() << "initial value must be a file reference, a random "
                            "rule or dense elements, found "
                         << getInitial();
  }
  if (auto saved = (*this)->getAttrOfType<DenseI64ArrayAttr>(kSavedShapeAttr))
    if (llvm::any_of(saved.asArrayRef(), [](int64_t n) { return n < 0; }) ||
        ShapedType::getNumElements(saved.asArrayRef()) != type.getNumElements())
      return emitOpError() << "is saved with shape " << saved
                           << ", which does not hold " << type;
  // C3
  if (getRole() == Role::parameter && !isa<FloatType>(type.getElementType()))
    return emitOpError() << "is a parameter of type " << type
                         << "; only floating-point tensors are trained";
  return success();
}

LogicalResult ReadOp::verifySymbolUses(SymbolTableCollection &symbols) {
  // C1
  VariableOp variable = findVariable(*this, getVariableAttr(), symbols);
  if (!variable)
    return failure();
  // C2
  if (!isPartOf(tensorType(getValue()), variable.getTensorType()))
    return emitOpError() << "has type " << getValue().getType() << " but "
                         << getVariableAttr() << " is " << variable.getType();
  return success();
}

LogicalResult AssignOp::verifySymbolUses(SymbolTableCollection &symbols) {
  // C1
  VariableOp variable = findVariable(*this, getVariableAttr(), symbols);
  if (!variable)
    return failure();
  // C2
  if (!isPartOf(tensorType(getValue()), variable.getTensorType()))
    return emitOpError() << "value has type " << getValue().getType() << " but "
                         << getVariableAttr() << " is " << variable.getType();
  // C3
  if (isConstant(variable.getRole()) || variable.getRole() == Role::frozen)
    return emitOpError() << "writes the constant " << getVariableAttr();
  return success();
}

LogicalResult UpdateOp::verifySymbolUses(SymbolTableCollection &symbols) {
  // C2; the short forms satisfy this much by construction.
  const Optimizer *optimizer =
      optimizerOfKernel(updateKernel(*this), getHyperparameters());
  if (!optimizer)
    return emitOpError() << "has the unknown optimizer '" << getOptimizer()
                         << "'; use " << optimizerNames();
  Hyperparameters known = optimizer->withDefaults({});
  for (NamedAttribute each : getHyperparameters())
    if (!known.count(each.getName().str()) &&
        each.getName() != optimizer->marker)
      return emitOpError() << "has the hyperparameter " << each.getName()
                           << ", which " << getOptimizer() << " does not take";
  return verifyUpdate(*this, symbols);
}

LogicalResult SgdOp::verifySymbolUses(SymbolTableCollection &symbols) {
  return verifyUpdate(*this, symbols);
}

LogicalResult AdamOp::verifySymbolUses(SymbolTableCollection &symbols) {
  return verifyUpdate(*this, symbols);
}

LogicalResult AccumulateOp::verify() {
  // C1
  Type term = tensorType(getX()).getElementType(),
       total = tensorType(getTotal()).getElementType();
  if (term == total || (term.isF32() && total.isBF16()))
    return success();
  return emitOpError() << "cannot add terms of " << term << " to a total of "
                       << total;
}

LogicalResult ConstantOp::verify() {
  // C1
  if (getValue().getNumElements() > kMostElements && !getValue().isSplat())
    return emitOpError() << "holds " << getValue().getNumElements()
                         << " elements; more than " << kMostElements
                         << " belong into an nn.variable";
  return success();
}
