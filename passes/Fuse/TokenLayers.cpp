//===- TokenLayers.cpp - The operations to run in slices ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Fuse/TokenLayers.h"
#include "passes/Fuse/Neighbours.h"
#include "passes/Fuse/RowRegion.h"
#include <set>

using namespace mlir;
using namespace partita;
using namespace partita::nn;

static int64_t numElements(Value value) {
  return tensorType(value).getNumElements();
}

/// Returns the rows that `op` multiplies by a matrix, or 0.
static int64_t tokensOfLinearLayer(Operation *op) {
  if (auto routed = dyn_cast<RoutedMatmulOp>(op))
    return shapeOf(routed.getExperts()).front();
  auto matmul = dyn_cast<MatmulOp>(op);
  if (!matmul || matmul.getTransposeA() || shapeOf(matmul.getB()).size() != 2)
    return 0;
  return ShapedType::getNumElements(shapeOf(matmul.getA()).drop_back());
}

/// True if the kernel of a row-wise operation can take any of its rows. Those
/// of attention count positions, and the checker counts the terms of a loss.
static bool canSlice(Operation *op, const RowWise &loops) {
  auto isEmpty = [](Value value) { return numElements(value) == 0; };
  if (op->hasAttr(dist::kFactorsAttr) ||
      llvm::any_of(op->getOperands(), isEmpty) ||
      llvm::any_of(op->getResults(), isEmpty))
    return false;
  if (isa<MatmulOp, RoutedMatmulGradOp, LayerNormGradOp>(op))
    return true;
  if (auto reduce = dyn_cast<ReduceOp>(op))
    return !reduce.getLocal() && !shapeOf(reduce).empty() &&
           tensorType(reduce).getElementType().isF32();
  // Each term of an embedding's gradient is as large as its table.
  if (loops.isSum(op->getResult(0)))
    return isa<ScatterAddOp>(op) &&
           8 * numElements(op->getResult(0)) < numElements(op->getOperand(0));
  return isa<RoutedMatmulOp, FusedOp, LayerNormOp, RotaryOp, DropoutMaskOp,
             ReshapeOp, TransposeOp, SliceOp, PadOp, ConcatOp, VarianceOp,
             SoftmaxOp, SoftmaxGradOp, LogSoftmaxOp, LogSoftmaxGradOp, TopKOp,
             CumSumOp, GatherOp, ScatterAddOp, ScatterReduceOp>(op);
}

TokenLayers::TokenLayers(Block &block, int64_t mostTokens) {
  for (Operation &op : block)
    if (int64_t rows = tokensOfLinearLayer(&op); rows > mostTokens)
      addConnected(&op, rows);
  chooseRanges(block, mostTokens);
  // An operation that stays whole moves the border for its neighbours.
  for (size_t before = 0; before != members.size();) {
    before = members.size();
    dropWidening(block);
    for (Operation &op : block)
      if (lookup(&op) && !(gainsBySlices(&op) && hasKernelsAtBorder(&op)))
        members.erase(&op);
  }
}

const RowWise *TokenLayers::lookup(Operation *op) const {
  auto found = members.find(op);
  return found == members.end() ? nullptr : &found->second;
}

bool TokenLayers::passesSlices(OpOperand &use) const {
  const RowWise *from = lookup(use.get().getDefiningOp());
  const RowWise *to = lookup(use.getOwner());
  return from && to && from->getRows() == to->getRows() &&
         !from->isSum(cast<OpResult>(use.get())) && to->hasRows(use);
}

bool TokenLayers::staysSliced(Value value) const {
  return lookup(value.getDefiningOp()) &&
         llvm::all_of(value.getUses(),
                      [&](OpOperand &use) { return passesSlices(use); });
}

void TokenLayers::addConnected(Operation *seed, int64_t rows) {
  for (SmallVector<Operation *> open = {seed}; !open.empty();) {
    Operation *op = open.pop_back_val();
    if (lookup(op))
      continue;
    std::optional<RowWise> loops = RowWise::match(op, rows);
    if (!loops || !canSlice(op, *loops))
      continue;
    for (OpOperand &operand : op->getOpOperands())
      if (loops->hasRows(operand))
        open.push_back(operand.get().getDefiningOp());
    for (OpResult result : op->getResults())
      if (!loops->isSum(result))
        llvm::append_range(open, result.getUsers());
    members.emplace(op, std::move(*loops));
  }
}

/// Returns by how many rows each leading dimension of `op`'s tensors advances.
static std::set<int64_t> rowStrides(Operation *op, const RowWise &loops) {
  std::set<int64_t> strides = {loops.getRows()};
  auto add = [&](Value value) {
    int64_t stride = loops.getRows();
    for (int64_t size : shapeOf(value).take_front(rowDims(value, stride)))
      strides.insert(stride /= size);
  };
  for (OpOperand &operand : op->getOpOperands())
    if (loops.hasRows(operand))
      add(operand.get());
  for (OpResult result : op->getResults())
    if (!loops.isSum(result))
      add(result);
  return strides;
}

/// A slice is whole samples or lies within one, so that it is a box in every
/// tensor. An operation that groups the rows in another way stays whole.
void TokenLayers::chooseRanges(Block &block, int64_t mostTokens) {
  // By the number of rows, strides of which each divides the next.
  std::map<int64_t, std::set<int64_t>> nested;
  for (Operation &op : block)
    if (const RowWise *loops = lookup(&op)) {
      std::set<int64_t> all = rowStrides(&op, *loops);
      std::set<int64_t> &known =
          nested
              .try_emplace(loops->getRows(),
                           std::set<int64_t>{1, loops->getRows()})
              .first->second;
      all.insert(known.begin(), known.end());
      if (std::adjacent_find(all.begin(), all.end(), [](int64_t a, int64_t b) {
            return b % a != 0;
          }) == all.end())
        known = std::move(all);
      else
        members.erase(&op);
    }
  for (const auto &[rows, strides] : nested) {
    // The program has a copy of the layers for each slice.
    constexpr int64_t kSmallestShare = 64;
    int64_t most = std::max<int64_t>(
        mostTokens, llvm::divideCeilSigned(rows, kSmallestShare));
    auto outer = strides.upper_bound(most);
    int64_t period = *outer, unit = *std::prev(outer),
            size = most / unit * unit;
    for (int64_t first = 0; first < rows; first += period)
      for (int64_t begin = 0; begin < period; begin += size)
        ranges[rows].push_back(
            {first + begin, first + std::min(begin + size, period)});
  }
}

/// Where a wide tensor is needed as a whole, as logits are, it would exist
/// twice while its slices are joined. The narrow input of its layer is joined
/// instead.
void TokenLayers::dropWidening(Block &block) {
  DenseSet<Operation *> widening;
  for (Operation &op : block) {
    const RowWise *loops = lookup(&op);
    if (!loops || loops->isSum(op.getResult(0)))
      continue;
    int64_t size = numElements(op.getResult(0));
    bool isLinear = tokensOfLinearLayer(&op) > 0;
    bool widens = isLinear && 2 * numElements(op.getOperand(0)) < size;
    bool readsOthers = false;
    for (OpOperand &operand : op.getOpOperands()) {
      bool isWide = widening.contains(operand.get().getDefiningOp());
      int64_t read = numElements(operand.get());
      widens |= isWide && !isLinear;
      readsOthers |=
          loops->hasRows(operand) && (isWide ? read > size : read >= size);
    }
    if (widens && !readsOthers)
      widening.insert(&op);
  }
  for (Operation &op : llvm::reverse(block))
    if (widening.contains(&op) && !staysSliced(op.getResult(0)))
      members.erase(&op);
}

bool TokenLayers::gainsBySlices(Operation *op) const {
  // Ranks with unequal shards may differ in what they keep whole, but must
  // round the gradient of a replicated bias alike.
  if (isa<ReduceOp>(op) && lookup(op)->isSum(op->getResult(0)))
    return true;
  auto isSliced = [&](Value value) { return staysSliced(value); };
  // The view of a whole tensor is free, whereas its slices are copies.
  return llvm::any_of(op->getOperands(), isSliced) ||
         (!isa<ReshapeOp>(op) && llvm::any_of(op->getResults(), isSliced));
}

/// True if nn.slice and nn.concat take the elements that enter and leave.
bool TokenLayers::hasKernelsAtBorder(Operation *op) const {
  const RowWise &loops = *lookup(op);
  for (OpOperand &operand : op->getOpOperands())
    if (Value value = operand.get(); !loops.isShared(operand) &&
                                     !staysSliced(value) && !hasWords(value) &&
                                     !hasHalves(value))
      return false;
  return llvm::all_of(op->getResults(), [&](OpResult result) {
    return loops.isSum(result) || staysSliced(result) || hasWords(result) ||
           (hasHalves(result) &&
            numElements(result) / loops.getRows() % 2 == 0);
  });
}
