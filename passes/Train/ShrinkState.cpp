//===- ShrinkState.cpp - Training state in fewer bits ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/SmallState.h"
#include "dialects/NN/IR/Updates.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_SHRINKSTATE
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

struct ShrinkStatePass : partita::impl::ShrinkStateBase<ShrinkStatePass> {
  using ShrinkStateBase::ShrinkStateBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    auto name = module->getAttrOfType<StringAttr>(kOptimizerAttr);
    const Optimizer *optimizer = name ? findOptimizer(name) : nullptr;
    bool quantizes = optimizer && optimizer->quantizesMoments;
    if (!bf16 && !quantizes)
      return markAllAnalysesPreserved();

    Builder builder(module);
    SymbolTable symbols(module);
    module.walk([&](Operation *update) {
      auto parameter = isUpdate(update)
                           ? symbols.lookup<VariableOp>(updatedVariable(update))
                           : VariableOp();
      if (!parameter || !parameter.getTensorType().getElementType().isF32())
        return;
      if (bf16 && !isVector(parameter) && !parameter->hasAttr(kWrittenAttr))
        parameter->setAttr(kStorageAttr, TypeAttr::get(builder.getBF16Type()));
      if (quantizes && updateKernel(update) == AdamOp::getOperationName() &&
          parameter.getTensorType().getNumElements() >= kLeastQuantized)
        for (size_t i = 0; i < kQuantizedStates; ++i)
          quantize(symbols.lookup<VariableOp>(updatedStates(update)[i]),
                   hasSignedCodes(i));
    });
    module->setAttr(kSmallStateAttr,
                    builder.getStringAttr(bf16 ? "--state-type bf16"
                                               : "--optimizer " + name.str()));
    module->setAttr(kShardMultipleAttr, builder.getI64IntegerAttr(kStateBlock));
  }

private:
  /// A vector would save little, and cost a cast at each use. Its shape in
  /// files decides, since rewrites for some plans reshape it.
  static bool isVector(VariableOp parameter) {
    return llvm::count_if(savedShapeOf(parameter),
                          [](int64_t size) { return size > 1; }) < 2;
  }

  /// Any code stands for zero as long as the scales are zero.
  static void quantize(VariableOp moment, bool isSigned) {
    Builder builder(moment);
    RankedTensorType codes = moment.getTensorType().clone(builder.getI8Type());
    moment.setType(codes);
    moment.setInitialAttr(builder.getZeroAttr(codes));
    if (isSigned)
      moment->setAttr(kSignedCodesAttr, builder.getUnitAttr());
  }
};

} // namespace
