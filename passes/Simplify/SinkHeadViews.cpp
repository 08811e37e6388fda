//===- SinkHeadViews.cpp - Heads stay where they are projected ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Simplify/KeptLayers.h"
#include "passes/Simplify/LayerPatterns.h"
#include "passes/Simplify/Passes.h"
#include "passes/Simplify/Rewrites.h"

#include <map>

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_SINKHEADVIEWS
#include "passes/Simplify/Passes.h.inc"
} // namespace partita

namespace {

/// Returns the tensor of which `part` has the features from `first` on, or
/// null.
Value sourceOfFeatures(Value part, int64_t first) {
  auto slice = part.getDefiningOp<SliceOp>();
  if (!slice || slice.getStarts().back() != first ||
      llvm::any_of(slice.getSteps(), [](int64_t step) { return step != 1; }))
    return {};
  return slice.getX();
}

/// Lets `rotary` read whole heads, if it rotates a slice of them that is joined
/// with the rest again.
bool takeInUnrotatedFeatures(RotaryOp rotary) {
  auto concat = simplify::soleUser<ConcatOp>(rotary);
  if (!concat || concat.getAxis() + 1 != shapeOf(concat).size())
    return false;
  SmallVector<Value> sources;
  int64_t first = 0, offset = 0;
  for (Value part : concat.getInputs()) {
    if (part == rotary)
      offset = first;
    sources.push_back(
        sourceOfFeatures(part == rotary ? rotary.getX() : part, first));
    first += shapeOf(part).back();
  }
  auto isKeptSlice = [&](Value part) {
    return simplify::isKept(
        (part == rotary ? rotary.getX() : part).getDefiningOp());
  };
  Value heads = sources.front();
  if (!heads || !llvm::all_equal(sources) ||
      heads.getType() != concat.getType() || simplify::isKept(concat) ||
      llvm::any_of(concat.getInputs(), isKeptSlice))
    return false;
  rotary.getXMutable().assign(heads);
  rotary.setOffset(rotary.getOffset() + offset);
  rotary.getY().setType(concat.getType());
  concat.replaceAllUsesWith(rotary.getY());
  concat.erase();
  return true;
}

/// Returns `first` if `select` is an imported `y[first:first + n] = rows`.
std::optional<int64_t> firstAssignedRow(SelectOp select, GatherOp rows) {
  auto elementsOf = [](Value value) {
    auto constant = value.getDefiningOp<ConstantOp>();
    return constant ? dyn_cast<DenseIntElementsAttr>(constant.getValue())
                    : nullptr;
  };
  DenseIntElementsAttr mask = elementsOf(select->getOperand(0)),
                       indices = elementsOf(rows.getIndices());
  if (!mask || !indices || rows.getAxis() != 0 ||
      indices.getType().getRank() != 1 || rows.getType() != select.getType())
    return std::nullopt;
  SmallVector<int64_t> column(shapeOf(select).size(), 1);
  column[0] = indices.size();
  if (!mask.getType().getShape().equals(column))
    return std::nullopt;
  int64_t first = 0, count = 0;
  for (auto [row, isAssigned, index] : llvm::enumerate(mask, indices)) {
    if (isAssigned.isZero())
      continue;
    if (count == 0)
      first = int64_t(row);
    if (index.getSExtValue() != count || int64_t(row) != first + count)
      return std::nullopt;
    ++count;
  }
  return count == shapeOf(rows.getTable())[0] ? std::optional(first)
                                              : std::nullopt;
}

/// Turns heads that are filled by `heads[..., a:b] = part`, as the keys of
/// latent attention are, into a concat. Each assignment is exported between two
/// swaps of the first and the last dimension.
bool concatAssignedFeatures(TransposeOp heads) {
  auto beforeSwap = [](Value value) -> Value {
    auto swap = value ? value.getDefiningOp<TransposeOp>() : TransposeOp();
    return swap && swap.getPermutation().equals({3, 1, 2, 0}) ? swap.getX()
                                                              : nullptr;
  };
  std::multimap<int64_t, Value> assigned;
  for (Value rest = beforeSwap(heads); rest;) {
    auto select = rest.getDefiningOp<SelectOp>();
    auto rows =
        select ? select->getOperand(1).getDefiningOp<GatherOp>() : GatherOp();
    Value part = rows ? beforeSwap(rows.getTable()) : Value();
    std::optional<int64_t> first =
        part && select.getType() == heads.getX().getType()
            ? firstAssignedRow(select, rows)
            : std::nullopt;
    if (!first)
      break;
    assigned.emplace(*first, part);
    rest = beforeSwap(beforeSwap(select->getOperand(2)));
  }
  SmallVector<Value> parts;
  int64_t end = 0;
  for (auto [first, part] : assigned) {
    if (first != end)
      return false;
    parts.push_back(part);
    end += shapeOf(part).back();
  }
  if (parts.empty() || end != shapeOf(heads).back())
    return false;
  return simplify::replaceUnlessKept(
      heads, OpBuilder(heads)
                 .create<ConcatOp>(heads.getLoc(), parts, /*axis=*/3)
                 .getY());
}

/// Moves a transpose of heads and positions from before `op` to behind it.
bool sinkTranspose(Operation *op) {
  auto transpose = op->getOperand(0).getDefiningOp<TransposeOp>();
  if (!transpose || !transpose->hasOneUse() || op->getNumResults() != 1 ||
      !transpose.getPermutation().equals({0, 2, 1, 3}) ||
      simplify::isKept(op) || simplify::isKept(transpose))
    return false;
  OpBuilder builder(op);
  if (isa<RotaryOp>(op))
    for (OpOperand &angles : op->getOpOperands().drop_front())
      angles.set(simplify::transposed(builder, op->getLoc(), angles.get(),
                                      transpose.getPermutation()));
  Value y = op->getResult(0);
  y.replaceAllUsesWith(transpose);
  y.setType(transpose.getX().getType());
  op->setOperand(0, transpose.getX());
  transpose.getXMutable().assign(y);
  transpose->moveAfter(op);
  return true;
}

struct SinkHeadViewsPass : partita::impl::SinkHeadViewsBase<SinkHeadViewsPass> {
  void runOnOperation() override {
    if (failed(verifyFunctions(getOperation())))
      return signalPassFailure();
    auto forward = getOperation().lookupSymbol<func::FuncOp>("forward");
    if (!forward)
      return;
    bool changed = false;
    for (TransposeOp heads : forward.getOps<TransposeOp>())
      changed |= concatAssignedFeatures(heads);
    for (RotaryOp rotary : llvm::to_vector(forward.getOps<RotaryOp>()))
      changed |= takeInUnrotatedFeatures(rotary);
    if (changed)
      eraseDeadOperations(forward);
    for (Operation &op : forward.front())
      if (isa<LayerNormOp, RotaryOp>(op))
        changed |= sinkTranspose(&op);
    if (changed)
      simplify::finishRewrite(getOperation(), getArgument());
  }
};

} // namespace
