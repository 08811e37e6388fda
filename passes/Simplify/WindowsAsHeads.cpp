//===- WindowsAsHeads.cpp - Attention in windows, sharded by rows ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A fused attention counts the windows of all samples as its batch. The windows
// of a shard's rows are then no contiguous range, unless there is one sample.
// As heads they are one, and the samples keep a dimension of their own.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Simplify/KeptLayers.h"
#include "passes/Simplify/Passes.h"
#include "passes/Simplify/Rewrites.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;
using simplify::reshaped;

namespace partita {
#define GEN_PASS_DEF_WINDOWSASHEADS
#include "passes/Simplify/Passes.h.inc"
} // namespace partita

namespace {

struct Windows {
  int64_t samples, count, heads;

  /// Turns [samples * count, heads, ...] into [samples, count * heads, ...].
  SmallVector<int64_t> regroup(ArrayRef<int64_t> shape) const {
    return {samples, count * heads, shape[2], shape[3]};
  }

  /// True if a mask or bias is one for all, for each window, or for each of
  /// each sample.
  bool suits(Value term) const {
    return shapeOf(term).size() == 4 &&
           llvm::is_contained({int64_t(1), count, samples * count},
                              shapeOf(term)[0]);
  }

  Value spread(OpBuilder &builder, Location loc, Value term) const {
    ArrayRef<int64_t> own = shapeOf(term);
    if (own[0] == 1 && own[1] == 1)
      return term;
    int64_t outer = own[0] > count ? samples : 1;
    term = reshaped(builder, loc, term,
                    {outer, own[0] / outer, own[1], own[2], own[3]});
    term = builder.createOrFold<BroadcastOp>(
        loc, tensorType(term).clone({outer, count, heads, own[2], own[3]}),
        term);
    return reshaped(builder, loc, term, {outer, count * heads, own[2], own[3]});
  }
};

bool rewrite(AttentionOp attention, Factor batch) {
  Windows windows{batch.size, batch.inner, shapeOf(attention.getQ())[1]};
  if (batch.dim != 0 || batch.outer != 1 || batch.size == 1 ||
      batch.inner == 1 || shapeOf(attention.getK())[1] != windows.heads ||
      attention.getHasSinks() || !attention.getStatistics().use_empty() ||
      !llvm::all_of(attention.getTerms(),
                    [&](Value term) { return windows.suits(term); }))
    return false;
  OpBuilder builder(attention);
  Location loc = attention.getLoc();
  for (OpOperand &operand : attention->getOpOperands()) {
    Value x = operand.get();
    operand.set(operand.getOperandNumber() < 3
                    ? reshaped(builder, loc, x, windows.regroup(shapeOf(x)))
                    : windows.spread(builder, loc, x));
  }
  attention.setMaskRepeats(false);
  attention.setGlobalShape(windows.regroup(attention.getGlobalShape()));
  Value y = attention.getY();
  RankedTensorType merged = tensorType(y);
  for (Value result : attention->getResults())
    result.setType(tensorType(result).clone(windows.regroup(shapeOf(result))));
  builder.setInsertionPointAfter(attention);
  auto back = builder.create<ReshapeOp>(loc, merged, y);
  y.replaceAllUsesExcept(back, back);
  // A reshape of the merged form would need all windows.
  for (Operation *user : llvm::to_vector(back->getUsers()))
    if (auto reshape = dyn_cast<ReshapeOp>(user))
      reshape.setOperand(y);
  return true;
}

struct WindowsAsHeadsPass
    : partita::impl::WindowsAsHeadsBase<WindowsAsHeadsPass> {
  using WindowsAsHeadsBase::WindowsAsHeadsBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    bool changed = false;
    for (auto function : module.getOps<func::FuncOp>()) {
      BatchFactors batches(function);
      for (auto attention : llvm::to_vector(function.getOps<AttentionOp>()))
        if (std::optional<Factor> batch = batches.of(attention.getY());
            batch && (ranks == 0 || batch->size < ranks) &&
            !simplify::isKept(attention))
          changed |= rewrite(attention, *batch);
    }
    if (changed)
      simplify::finishRewrite(module, getArgument());
  }
};

} // namespace
