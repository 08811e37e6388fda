//===- DowncastDoubles.cpp - Float64 models in float32 --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The importer keeps f64, so that shape arithmetic in doubles is evaluated
// exactly. Library kernels compute in f32.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/TensorBytes.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/IR/TypeUtilities.h"
#include "passes/Simplify/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_DOWNCASTDOUBLES
#include "passes/Simplify/Passes.h.inc"
} // namespace partita

namespace {

bool isDouble(Type type) { return getElementTypeOrSelf(type).isF64(); }

bool needsDowncast(Operation *op) {
  if (auto function = dyn_cast<func::FuncOp>(op))
    return llvm::any_of(function.getArgumentTypes(), isDouble);
  return !isa<PointwiseOpInterface, ConstantOp, ReshapeOp>(op) &&
         (llvm::any_of(op->getOperandTypes(), isDouble) ||
          llvm::any_of(op->getResultTypes(), isDouble));
}

Type downcast(Type type) {
  return type.replace(
      [](Float64Type f64) { return Float32Type::get(f64.getContext()); });
}

Attribute downcast(Attribute elements) {
  Type f64 = Float64Type::get(elements.getContext());
  if (auto file = dyn_cast<FileAttr>(elements))
    return FileAttr::get(
        file.getContext(), file.getPath(), file.getOffset(), file.getLength(),
        file.getElement() ? file.getElement() : f64, file.getTransposed());
  auto dense = dyn_cast<DenseElementsAttr>(elements);
  if (!dense)
    return elements;
  std::string bytes =
      convertFloats({dense.getRawData().data(), dense.getRawData().size()}, f64,
                    downcast(f64));
  return DenseElementsAttr::getFromRawBuffer(
      cast<ShapedType>(downcast(dense.getType())),
      {bytes.data(), bytes.size()});
}

struct DowncastDoublesPass
    : partita::impl::DowncastDoublesBase<DowncastDoublesPass> {
  void runOnOperation() override {
    bool isNeeded = false;
    getOperation().walk([&](Operation *op) { isNeeded |= needsDowncast(op); });
    if (!isNeeded)
      return;
    getOperation().walk([](Operation *op) {
      if (auto variable = dyn_cast<VariableOp>(op);
          variable && isDouble(variable.getType())) {
        variable.setType(cast<RankedTensorType>(downcast(variable.getType())));
        variable.setInitialAttr(downcast(variable.getInitial()));
      }
      if (auto constant = dyn_cast<ConstantOp>(op);
          constant && isDouble(constant.getType()))
        constant.setValueAttr(
            cast<ElementsAttr>(downcast(constant.getValue())));
      if (auto function = dyn_cast<func::FuncOp>(op))
        function.setType(downcast(function.getFunctionType()));
      for (Region &region : op->getRegions())
        for (Value argument : region.getArguments())
          argument.setType(downcast(argument.getType()));
      for (Value result : op->getResults())
        result.setType(downcast(result.getType()));
    });
  }
};

} // namespace
