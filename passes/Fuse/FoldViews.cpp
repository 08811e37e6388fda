//===- FoldViews.cpp - Transposes and splits become strides ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/AttentionSizes.h"
#include "dialects/NN/IR/Pass.h"
#include "mlir/Dialect/Utils/IndexingUtils.h"
#include "passes/Fuse/Neighbours.h"
#include "passes/Fuse/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_FOLDVIEWS
#include "passes/Fuse/Passes.h.inc"
} // namespace partita

namespace {

/// Where the elements of a tensor lie in another one, which is dense.
struct View {
  int64_t offset = 0;
  SmallVector<int64_t> shape, strides;

  static View of(Value dense) {
    return {0, llvm::to_vector(shapeOf(dense)), computeStrides(shapeOf(dense))};
  }

  View permuted(ArrayRef<int64_t> order) const {
    return {offset, applyPermutation(shape, order),
            applyPermutation(strides, order)};
  }

  View sliced(ArrayRef<int64_t> starts, ArrayRef<int64_t> sizes) const {
    return {offset + linearize(starts, strides), llvm::to_vector(sizes),
            strides};
  }

  /// None where dimensions are merged that are not contiguous.
  std::optional<View> reshaped(ArrayRef<int64_t> to) const {
    View result{offset, llvm::to_vector(to), computeStrides(to)};
    // What is left of the contiguous run that the next dimension is taken from.
    int64_t left = 1, stride = 1;
    size_t next = shape.size();
    for (size_t i = to.size(); i-- > 0; stride *= to[i], left /= to[i]) {
      while (left % to[i] != 0) {
        if (shape[--next] != 1 && left == 1)
          stride = strides[next];
        if (shape[next] != 1 && strides[next] != stride * left)
          return std::nullopt;
        left *= shape[next];
      }
      result.strides[i] = stride;
    }
    return result;
  }

  /// What the kernels of attention need.
  bool hasRows() const { return shape.back() == 1 || strides.back() == 1; }
};

/// The view of the result of `op`, given that of its operand.
std::optional<View> viewAfter(Operation *op, const View &view) {
  if (auto transpose = dyn_cast<TransposeOp>(op))
    return view.permuted(transpose.getPermutation());
  if (auto slice = dyn_cast<SliceOp>(op))
    return view.sliced(slice.getStarts(), slice.getSizes());
  return view.reshaped(shapeOf(op->getResult(0)));
}

/// The view of an operand, given that of its user's result.
std::optional<View> viewBefore(OpOperand &use, const View &view) {
  Operation *op = use.getOwner();
  if (auto transpose = dyn_cast<TransposeOp>(op))
    return view.permuted(invertPermutationVector(transpose.getPermutation()));
  auto concat = dyn_cast<ConcatOp>(op);
  if (!concat)
    return view.reshaped(shapeOf(use.get()));
  SmallVector<int64_t> starts(view.shape.size(), 0);
  for (Value earlier : op->getOperands().take_front(use.getOperandNumber()))
    starts[concat.getAxis()] += shapeOf(earlier)[concat.getAxis()];
  return view.sliced(starts, shapeOf(use.get()));
}

bool isView(Operation *op) {
  if (auto slice = dyn_cast_or_null<SliceOp>(op))
    return llvm::all_of(slice.getSteps(),
                        [](int64_t step) { return step == 1; });
  return isa_and_nonnull<ReshapeOp, TransposeOp>(op);
}

/// Lets `operand` be the earliest tensor that it is a view of.
View foldOperand(OpOperand &operand) {
  View best = View::of(operand.get());
  SmallVector<Operation *> path;
  for (Value base = operand.get(); isView(base.getDefiningOp());) {
    path.push_back(base.getDefiningOp());
    base = path.back()->getOperand(0);
    std::optional<View> view = View::of(base);
    for (Operation *op : llvm::reverse(path))
      view = view ? viewAfter(op, *view) : view;
    if (view && view->hasRows()) {
      best = *view;
      operand.set(base);
    }
  }
  return best;
}

/// The way of a result through operations that only move its elements.
struct Path {
  Value end;
  SmallVector<OpOperand *> uses = {};

  template <typename... Ops> bool extend() {
    if (!end.hasOneUse() || !isa<Ops...>(*end.user_begin()))
      return false;
    uses.push_back(&*end.use_begin());
    end = uses.back()->getOwner()->getResult(0);
    return true;
  }

  void followViews() {
    while (extend<ReshapeOp, TransposeOp>())
      continue;
  }

  /// Of the result in `end`; none if a kernel cannot write it.
  std::optional<View> view() const {
    std::optional<View> found = View::of(end);
    for (OpOperand *use : llvm::reverse(uses))
      found = found ? viewBefore(*use, *found) : found;
    return found && found->hasRows() ? found : std::nullopt;
  }
};

template <typename OpT> AttentionSizes sizesOf(OpT op) {
  return AttentionSizes::of(shapeOf(op.getQ()), shapeOf(op.getK()),
                            shapeOf(op.getV()));
}

template <typename OpT>
void setViews(OpT op, const AttentionSizes &sizes, ArrayRef<View> views) {
  SmallVector<int64_t> numbers;
  for (const View &view : views)
    numbers.append(
        {view.offset, view.strides[0], view.strides[1], view.strides[2]});
  op.setSizes(ArrayRef<int64_t>(sizes.list()));
  op.setViews(ArrayRef(numbers));
}

/// Lets `op` write its result transposed, if only its gradient reads it as it
/// is. That then reads a view.
View foldResult(AttentionOp op) {
  Value y = op.getY();
  SmallVector<OpOperand *> uses;
  for (OpOperand &use : y.getUses())
    if (!isa<AttentionGradOp>(use.getOwner()))
      uses.push_back(&use);
  if (uses.size() != 1 || !isa<ReshapeOp, TransposeOp>(uses[0]->getOwner()))
    return View::of(y);
  // A reshape before the transpose takes apart the samples and their windows.
  Path path{uses[0]->getOwner()->getResult(0), uses};
  auto reshape = dyn_cast<ReshapeOp>(uses[0]->getOwner());
  bool isTransposed = !reshape || path.extend<TransposeOp>();
  std::optional<View> view = isTransposed ? path.view() : std::nullopt;
  if (!view)
    return View::of(y);
  auto transpose = path.end.getDefiningOp<TransposeOp>();
  Type before = y.getType();
  y.setType(transpose.getType());
  PassBuilder builder(op->getNextNode(), passOf(y));
  auto back = builder.create<TransposeOp>(
      op.getLoc(), y,
      builder.getDenseI64ArrayAttr(
          invertPermutationVector(transpose.getPermutation())));
  Value same = back;
  if (reshape)
    same = builder.create<ReshapeOp>(op.getLoc(), before, same);
  y.replaceAllUsesExcept(same, back);
  transpose.replaceAllUsesWith(y);
  transpose.erase();
  return *view;
}

void foldViews(AttentionOp op) {
  AttentionSizes sizes = sizesOf(op);
  setViews(op, sizes,
           {foldOperand(op.getQMutable()), foldOperand(op.getKMutable()),
            foldOperand(op.getVMutable()), foldResult(op)});
}

/// Where the three gradients go; all into one tensor if they are concatenated.
SmallVector<Path> pathsOf(AttentionGradOp op) {
  SmallVector<Path> paths, joined;
  for (Value result : op.getResults().take_front(3)) {
    Path &path = joined.emplace_back(Path{result});
    path.followViews();
    paths.push_back(path.view() ? path : Path{result});
    if (path.extend<ConcatOp>() &&
        path.end.getDefiningOp()->getNumOperands() == 3)
      path.followViews();
    else
      path.end = {};
  }
  bool isPacked = llvm::all_of(joined, [&](const Path &path) {
    return path.end && path.end == joined[0].end && path.view();
  });
  return isPacked ? joined : paths;
}

void foldViews(AttentionGradOp op) {
  AttentionSizes sizes = sizesOf(op);
  SmallVector<View> views = {
      foldOperand(op.getQMutable()), foldOperand(op.getKMutable()),
      foldOperand(op.getVMutable()), foldOperand(op.getYMutable())};
  SmallVector<Value> ends;
  SmallVector<int64_t> targets;
  for (const Path &path : pathsOf(op)) {
    if (ends.empty() || ends.back() != path.end)
      ends.push_back(path.end);
    targets.push_back(int64_t(ends.size()) - 1);
    views.push_back(*path.view());
  }
  views.push_back(foldOperand(op.getDyMutable()));
  if (op.getTrainsBias())
    ends.push_back(op.getResults().back());
  auto folded = OpBuilder(op).create<AttentionGradOp>(
      op.getLoc(), TypeRange(ValueRange(ends)), op->getOperands(),
      op->getAttrs());
  setViews(folded, sizes, views);
  folded.setTargets(ArrayRef(targets));
  for (auto [end, result] : llvm::zip(ends, folded.getResults()))
    end.replaceAllUsesWith(result);
}

struct FoldViewsPass : partita::impl::FoldViewsBase<FoldViewsPass> {
  void runOnOperation() override {
    auto isOpen = [](auto op) {
      return !op.getViews() && !llvm::is_contained(sizesOf(op).list(), 0);
    };
    for (AttentionOp op : collect<AttentionOp>(getOperation()))
      if (isOpen(op))
        foldViews(op);
    for (AttentionGradOp op : collect<AttentionGradOp>(getOperation()))
      if (isOpen(op) && op.getNumResults() == (op.getTrainsBias() ? 4 : 3))
        foldViews(op);
    eraseDeadOperations(getOperation());
  }
};

} // namespace
