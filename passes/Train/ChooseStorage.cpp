//===- ChooseStorage.cpp - The types of frozen weights --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Only marks are set here. Rewrites, gradients and mixed precision then work on
// f32 weights as always, and partita-compress-weights follows the marks last.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Pretrained.h"
#include "passes/Train/LinearLayers.h"
#include "passes/Train/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_CHOOSESTORAGE
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

bool canShrink(VariableOp weight) {
  RankedTensorType type = weight.getTensorType();
  return weight.getRole() == Role::frozen && type.getElementType().isF32() &&
         type.getRank() > 0 && type.getNumElements() > 0 &&
         !weight->hasAttr(kPackedAsAttr);
}

/// True if bitsandbytes has saved the weight in NF4, with its blocks along the
/// input features.
bool isSavedInNf4(LinearWeight weight) {
  auto file = dyn_cast<FileAttr>(weight.variable.getInitial());
  return file && holdsFourBitCodes(file) &&
         file.getElement().isSignlessInteger() && weight.inputDim == 1;
}

struct ChooseStoragePass : partita::impl::ChooseStorageBase<ChooseStoragePass> {
  using ChooseStorageBase::ChooseStorageBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    if (!llvm::is_contained<StringRef>({"auto", "fp32", "bf16", "nf4"}, type))
      return refuse("expected auto, fp32, bf16 or nf4");
    if (type == "fp32")
      return;
    Parameters parameters(module);
    auto frozen = llvm::make_filter_range(parameters.all(), canShrink);
    if (frozen.empty() && type != "auto")
      return refuse("no weight is frozen; add --lora PATTERN=RANK or --freeze "
                    "PATTERN");
    for (VariableOp weight : frozen)
      if (Type storage = storageOf(weight))
        weight->setAttr(kStorageAttr, TypeAttr::get(storage));
    if (type == "bf16" || frozen.empty())
      return;
    if (!markLinearLayers(parameters) && type == "nf4")
      refuse("no frozen weight is that of a linear layer; embeddings, "
             "convolutions and output heads are not quantised, but "
             "--frozen-type bf16 halves them");
  }

private:
  void refuse(StringRef why) {
    emitRuleError(&getContext(), "--frozen-type", type) << why;
    signalPassFailure();
  }

  /// Returns a 16-bit type, or null for f32.
  Type storageOf(VariableOp weight) {
    Builder builder(&getContext());
    if (type == "bf16")
      return builder.getBF16Type();
    // A vector would save little, and cost a launch at each use.
    if (weight.getTensorType().getRank() < 2)
      return {};
    if (auto file = dyn_cast<FileAttr>(weight.getInitial());
        file && isa_and_present<BFloat16Type, Float16Type>(file.getElement()))
      return file.getElement();
    // The scales of a 4-bit file have all the digits of an f32.
    if (auto file = dyn_cast<FileAttr>(weight.getInitial());
        file && holdsFourBitCodes(file))
      return {};
    if (type == "nf4" && precision == "bf16")
      return builder.getBF16Type();
    if (type == "nf4" && precision == "fp16")
      return builder.getF16Type();
    return {};
  }

  /// False if there is none.
  bool markLinearLayers(const Parameters &parameters) {
    Builder builder(&getContext());
    bool isFound = false;
    for (LinearWeight layer : hiddenLinearWeights(getOperation(), parameters)) {
      auto [weight, inputDim] = layer;
      if (!canShrink(weight) || (type == "auto" && !isSavedInNf4(layer)))
        continue;
      isFound = true;
      weight->setAttr(kNf4AxisAttr, builder.getI64IntegerAttr(inputDim));
      if (!weight->hasAttr(kStorageAttr))
        weight->setAttr(kStorageAttr, TypeAttr::get(builder.getF32Type()));
    }
    return isFound;
  }
};

} // namespace
