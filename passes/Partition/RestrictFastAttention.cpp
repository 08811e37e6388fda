//===- RestrictFastAttention.cpp - Where attention must be exact ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Partition/Passes.h"
#include "llvm/ADT/MapVector.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_RESTRICTFASTATTENTION
#include "passes/Partition/Passes.h.inc"
} // namespace partita

namespace {

dist::SplitAttr splitOfAttention(Operation *op) {
  return op->getAttrOfType<dist::SplitAttr>(dist::kSplitAttr);
}

struct RestrictFastAttentionPass
    : partita::impl::RestrictFastAttentionBase<RestrictFastAttentionPass> {
  void runOnOperation() override {
    auto step = getOperation().lookupSymbol<func::FuncOp>("step");
    auto grid = getOperation()->getAttrOfType<dist::GridAttr>(dist::kGridAttr);
    // The operations that share the masks of a dropout, or one without any.
    llvm::MapVector<const void *, SmallVector<Operation *, 3>> layers;
    if (step && grid)
      step.walk([&](Operation *op) {
        if (!isa<nn::AttentionOp, nn::AttentionGradOp>(op) ||
            !op->hasAttr("fast"))
          return;
        Attribute stream = op->getAttr("stream");
        layers[stream ? stream.getAsOpaquePointer() : op].push_back(op);
      });
    Operation *first = nullptr;
    for (const auto &[key, ops] : layers) {
      if (llvm::all_equal(llvm::map_range(ops, splitOfAttention)) &&
          !dist::isRepeatedByRanks(grid, splitOfAttention(ops.front())))
        continue;
      first = first ? first : ops.front();
      for (Operation *op : ops)
        op->removeAttr("fast");
    }
    if (!first)
      return markAllAnalysesPreserved();
    emitWarning(first->getLoc())
        << "--attention fast is ignored where several ranks repeat an "
           "attention or its passes are split differently, as here; split it "
           "along every axis of the grid";
  }
};

} // namespace
