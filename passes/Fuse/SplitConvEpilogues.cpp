//===- SplitConvEpilogues.cpp - biases and upcasts behind cuDNN -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Recomputed.h"
#include "passes/Fuse/Neighbours.h"
#include "passes/Fuse/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_SPLITCONVEPILOGUES
#include "passes/Fuse/Passes.h.inc"
} // namespace partita

namespace {

/// True for b - b, which partita-expand-training makes of a bias before a norm.
bool isCancelled(Value bias) {
  auto difference = bias.getDefiningOp<SubOp>();
  if (!difference)
    return false;
  auto stopped = difference.getB().getDefiningOp<StopGradientOp>();
  return difference.getA() == (stopped ? stopped.getX() : difference.getB());
}

void splitBias(ConvOp conv) {
  if (conv.getBias() && isCancelled(conv.getBias()))
    conv.getBiasMutable().clear();
  if (!conv.getBias() || hasHalves(conv))
    return;
  PassBuilder builder(conv);
  builder.setInsertionPointAfter(conv);
  SmallVector<int64_t> shape(shapeOf(conv).size(), 1);
  shape[conv.getChannelsLast() ? shape.size() - 1 : 1] =
      shapeOf(conv.getBias())[0];
  Value bias = builder.create<ReshapeOp>(
      conv.getLoc(), tensorType(conv.getBias()).clone(shape), conv.getBias());
  auto sum = builder.create<AddOp>(conv.getLoc(), conv.getY(), bias);
  inheritRecomputed(conv, sum);
  conv.getY().replaceAllUsesExcept(sum, sum);
  conv.getBiasMutable().clear();
}

void splitUpcast(Operation *conv) {
  Value result = conv->getResult(0), kept = withoutHalo(result);
  // partita-fold-casts takes care of a result that is rounded anyway.
  auto downcast = onlyUser<CastOp>(kept);
  if (!hasHalves(conv->getOperand(0)) || hasHalves(result) ||
      (downcast && hasHalves(downcast)))
    return;
  Type wide = kept.getType();
  narrowResult(result, tensorType(conv->getOperand(0)).getElementType());
  PassBuilder builder(kept.getDefiningOp());
  builder.setInsertionPointAfterValue(kept);
  auto upcast = builder.create<CastOp>(conv->getLoc(), wide, kept);
  inheritRecomputed(conv, upcast);
  kept.replaceAllUsesExcept(upcast, upcast);
}

struct SplitConvEpiloguesPass
    : partita::impl::SplitConvEpiloguesBase<SplitConvEpiloguesPass> {
  void runOnOperation() override {
    for (ConvOp conv : collect<ConvOp>(getOperation())) {
      splitBias(conv);
      splitUpcast(conv);
    }
    for (ConvInputGradOp grad : collect<ConvInputGradOp>(getOperation()))
      splitUpcast(grad);
  }
};

} // namespace
