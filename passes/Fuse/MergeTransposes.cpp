//===- MergeTransposes.cpp - one copy for a chain of transposes -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Models cut images into patches and windows by transposes with reshapes
// between them. Such a chain only permutes factors of the first tensor's
// dimensions.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/IR/Recomputed.h"
#include "mlir/Dialect/Utils/IndexingUtils.h"
#include "passes/Fuse/Neighbours.h"
#include "passes/Fuse/Passes.h"
#include "passes/Simplify/Rewrites.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_MERGETRANSPOSES
#include "passes/Fuse/Passes.h.inc"
} // namespace partita

namespace {

/// Kernels take tensors of a bounded rank.
constexpr size_t kMaxRank = 6;

/// A factor of a dimension, with its stride in the first tensor of the chain.
struct Axis {
  int64_t size, stride;
};
using Axes = SmallVector<Axis>;

/// Returns the axes of the result of `op`, given those of its operand. There
/// are none if a dimension ends at a place that does not divide an axis.
std::optional<Axes> axesAfter(TransposeOp op, Axes axes) {
  SmallVector<Axes> dims;
  Axis *next = axes.begin();
  for (int64_t rest : shapeOf(op.getX())) {
    Axes &dim = dims.emplace_back();
    while (rest > 1) {
      int64_t size = std::min(rest, next->size);
      if (std::max(rest, next->size) % size != 0)
        return std::nullopt;
      rest /= size;
      next->size /= size;
      dim.push_back({size, next->size * next->stride});
      next += next->size == 1;
    }
  }
  Axes result;
  for (int64_t dim : op.getPermutation())
    for (Axis axis : dims[dim])
      if (!result.empty() && result.back().stride == axis.size * axis.stride)
        result.back() = {result.back().size * axis.size, axis.stride};
      else
        result.push_back(axis);
  return result;
}

/// Returns the transpose whose result only `op` reads, through reshapes.
TransposeOp transposeBefore(TransposeOp op) {
  Value value = op.getX();
  while (value.hasOneUse() && value.getDefiningOp<ReshapeOp>())
    value = value.getDefiningOp()->getOperand(0);
  auto first = value.getDefiningOp<TransposeOp>();
  if (!first || !value.hasOneUse() || passOf(value) != passOf(op.getY()) ||
      isRecomputed(first) != isRecomputed(op))
    return {};
  return first;
}

void mergeInto(TransposeOp op) {
  TransposeOp first = transposeBefore(op);
  int64_t count = op.getType().getNumElements();
  if (!first || count < 2 || op->hasAttr(spmd::kStandsForAttr))
    return;
  std::optional<Axes> axes = axesAfter(op, *axesAfter(first, {{count, 1}}));
  if (!axes || axes->size() > kMaxRank)
    return;
  SmallVector<int64_t> shape(axes->size()), order;
  for (Axis axis : *axes) {
    order.push_back(llvm::count_if(
        *axes, [&](Axis other) { return other.stride > axis.stride; }));
    shape[order.back()] = axis.size;
  }
  PassBuilder builder(op);
  Value result = first.getX();
  if (order.size() > 1) {
    result = builder.create<TransposeOp>(
        op.getLoc(), simplify::reshaped(builder, op.getLoc(), result, shape),
        builder.getDenseI64ArrayAttr(order));
    inheritRecomputed(op, result.getDefiningOp());
  }
  op.replaceAllUsesWith(
      simplify::reshaped(builder, op.getLoc(), result, shapeOf(op.getY())));
}

struct MergeTransposesPass
    : partita::impl::MergeTransposesBase<MergeTransposesPass> {
  void runOnOperation() override {
    for (TransposeOp op : collect<TransposeOp>(getOperation()))
      mergeInto(op);
    eraseDeadOperations(getOperation());
  }
};

} // namespace
