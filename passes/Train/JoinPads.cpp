//===- JoinPads.cpp - The gradient of a split is a concat -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/Passes.h"

using namespace mlir;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_JOINPADS
#include "passes/Train/Passes.h.inc"
} // namespace partita

/// The one dimension that `pad` extends with zeros at its ends.
static std::optional<size_t> paddedAxis(PadOp pad) {
  std::optional<size_t> axis;
  for (auto [i, low, interior, high] :
       llvm::enumerate(pad.getLow(), pad.getInterior(), pad.getHigh())) {
    if (low < 0 || high < 0 || interior != 0 || (axis && low + high > 0))
      return std::nullopt;
    if (low + high > 0)
      axis = i;
  }
  return pad.getValue().isZero() ? axis : std::nullopt;
}

/// The terms of a sum that has only pads; otherwise none.
static SmallVector<PadOp> padsOf(AddOp sum) {
  SmallVector<PadOp> pads;
  SmallVector<Value> open(sum->getOperands());
  while (!open.empty()) {
    Value term = open.pop_back_val();
    Operation *op = term.getDefiningOp();
    if (term.getType() != sum.getType() || !isa_and_nonnull<AddOp, PadOp>(op))
      return {};
    if (auto pad = dyn_cast<PadOp>(op))
      pads.push_back(pad);
    else if (term.hasOneUse())
      llvm::append_range(open, op->getOperands());
    else
      return {};
  }
  return pads;
}

static void join(AddOp sum) {
  SmallVector<PadOp> pads = padsOf(sum);
  std::optional<size_t> axis =
      pads.empty() ? std::nullopt : paddedAxis(pads[0]);
  if (!axis)
    return;
  llvm::stable_sort(pads, [&](PadOp a, PadOp b) {
    return a.getLow()[*axis] < b.getLow()[*axis];
  });
  SmallVector<Value> parts;
  int64_t end = 0;
  for (PadOp pad : pads) {
    if (paddedAxis(pad) != axis || pad.getLow()[*axis] != end)
      return;
    end += shapeOf(pad.getX())[*axis];
    parts.push_back(pad.getX());
  }
  if (end == shapeOf(sum)[*axis])
    sum.replaceAllUsesWith(
        PassBuilder(sum).create<ConcatOp>(sum.getLoc(), parts, *axis).getY());
}

namespace {

struct JoinPadsPass : partita::impl::JoinPadsBase<JoinPadsPass> {
  void runOnOperation() override {
    if (failed(verifyFunctions(getOperation())))
      return signalPassFailure();
    auto step = getOperation().lookupSymbol<func::FuncOp>("step");
    if (!step)
      return;
    // The gradients of weights are partial sums, which pads can work on.
    BatchFactors batches(step);
    for (AddOp sum : llvm::to_vector(step.getOps<AddOp>()))
      if (batches.of(sum))
        join(sum);
    eraseDeadOperations(step);
  }
};

} // namespace
