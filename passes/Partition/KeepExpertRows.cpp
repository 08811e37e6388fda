//===- KeepExpertRows.cpp - Leave rows with their experts -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// With sharded experts, the result of the first projection is a partial sum
// whose terms have no row in common. The second projection needs just the rows
// that the rank has computed itself, so nothing has to be sent between the two.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/NN/IR/Experts.h"
#include "passes/Partition/Passes.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_KEEPEXPERTROWS
#include "passes/Partition/Passes.h.inc"
} // namespace partita

namespace {

dist::SplitAttr splitOf(Operation *op) {
  return op->getAttrOfType<dist::SplitAttr>(dist::kSplitAttr);
}

dist::DimCut expertShardsOf(Operation *op) {
  return dist::cutOf(dist::gridOf(op), splitOf(op), nn::kExpertDim);
}

/// Whether `reader` finds all that it needs among the rows that `op` computes
/// on the same rank.
bool readsOwnRows(Operation *reader, nn::RoutedMatmulOp op) {
  if (dist::stageOf(reader) != dist::stageOf(op))
    return false;
  dist::DimCut shards = expertShardsOf(op);
  if (nn::isRouted(reader)) {
    dist::DimCut its = expertShardsOf(reader);
    return its.axes == shards.axes && its.block == shards.block &&
           its.ranges == shards.ranges;
  }
  dist::SplitAttr split = splitOf(reader);
  return !split || llvm::none_of(split.getDims(), [&](StringRef dim) {
    return llvm::any_of(
        dist::cutOf(dist::gridOf(op), split, dim).axes,
        [&](int axis) { return llvm::is_contained(shards.axes, axis); });
  });
}

struct KeepExpertRowsPass
    : partita::impl::KeepExpertRowsBase<KeepExpertRowsPass> {
  void runOnOperation() override {
    if (failed(nn::verifyFunctions(getOperation())))
      return signalPassFailure();
    if (!getOperation()->hasAttr(dist::kGridAttr))
      return;
    getOperation().walk([](nn::RoutedMatmulOp op) {
      if (!nn::isRowMask(op) || !expertShardsOf(op).axes.empty())
        return;
      Operation *ones = op.getW().getDefiningOp();
      op.replaceAllUsesWith(op.getX());
      op.erase();
      if (ones->use_empty())
        ones->erase();
    });
    getOperation().walk([](nn::RoutedMatmulOp op) {
      SmallVector<Operation *> readers;
      op.setOwnRows(!expertShardsOf(op).axes.empty() &&
                    nn::collectReadersOfRows(op, readers) &&
                    llvm::all_of(readers, [&](Operation *reader) {
                      return readsOwnRows(reader, op);
                    }));
    });
  }
};

} // namespace
