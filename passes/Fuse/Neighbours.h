//===- Neighbours.h - What an operation can be fused with -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_FUSE_NEIGHBOURS_H
#define PARTITA_PASSES_FUSE_NEIGHBOURS_H

#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/SPMD/IR/SPMDDialect.h"

namespace partita {

/// The only operation that uses the value, if it is an `OpT` of the same block
/// that computes elements of its own.
template <typename OpT> OpT onlyUser(mlir::Value value) {
  if (!value.hasOneUse())
    return OpT();
  auto user = llvm::dyn_cast<OpT>(*value.user_begin());
  bool isPlain = user && user->getBlock() == value.getParentBlock() &&
                 !user->hasAttr(spmd::kStandsForAttr);
  return isPlain ? user : OpT();
}

inline bool hasHalves(mlir::Value value) {
  mlir::Type element = nn::tensorType(value).getElementType();
  return element.isBF16() || element.isF16();
}

/// The 16-bit tensor that the f32 `value` was cast from; otherwise `value`.
inline mlir::Value beforeUpcast(mlir::Value value) {
  auto cast = value.getDefiningOp<nn::CastOp>();
  return cast && hasHalves(cast.getX()) &&
                 nn::tensorType(value).getElementType().isF32()
             ? cast.getX()
             : value;
}

/// Returns `result`, or the slice that drops from a convolution's gradient the
/// rows of its neighbours.
inline mlir::Value withoutHalo(mlir::Value result) {
  auto slice = onlyUser<spmd::SliceOp>(result);
  return slice && result.getDefiningOp<nn::ConvInputGradOp>()
             ? mlir::Value(slice.getY())
             : result;
}

/// Lets the operation behind `result`, and that slice, give 16-bit elements.
inline void narrowResult(mlir::Value result, mlir::Type element) {
  result.getDefiningOp()->removeAttr("wide");
  mlir::Value kept = withoutHalo(result);
  for (mlir::Value value : {result, kept})
    value.setType(nn::tensorType(value).clone(element));
  if (auto slice = kept.getDefiningOp<spmd::SliceOp>())
    slice.setGlobal(
        llvm::cast<mlir::ShapedType>(slice.getGlobal()).clone(element));
}

/// The uses of `value` and of its reshapes and 16-bit copies.
inline void collectUses(mlir::Value value,
                        llvm::SmallVectorImpl<mlir::OpOperand *> &uses) {
  for (mlir::OpOperand &use : value.getUses()) {
    mlir::Operation *user = use.getOwner();
    auto cast = llvm::dyn_cast<nn::CastOp>(user);
    if (llvm::isa<nn::ReshapeOp>(user) ||
        (cast && (hasHalves(cast) || beforeUpcast(cast) == value)))
      collectUses(user->getResult(0), uses);
    else
      uses.push_back(&use);
  }
}

/// Whether `op` adds up all rows, as the gradient of a bias does.
inline bool sumsRows(mlir::Operation *op) {
  auto sum = llvm::dyn_cast<nn::ReduceOp>(op);
  return sum && sum.getKind() == nn::ReduceKind::sum && !sum.getLocal() &&
         sum.getScale().isExactlyValue(1) && !hasHalves(sum) &&
         nn::shapeOf(sum).size() == 1 && !sum.getAxes().empty() &&
         size_t(sum.getAxes().back()) + 1 < nn::shapeOf(sum.getX()).size();
}

/// Whether `value` is there when `op` begins.
inline bool isReadyAt(mlir::Value value, mlir::Operation *op) {
  mlir::Operation *producer = value.getDefiningOp();
  return !producer || producer->isBeforeInBlock(op);
}

/// True if `matmul` can move to `add`, which reads it, and add the other term.
inline bool canTakeIn(nn::MatmulOp matmul, nn::AddOp add) {
  if (matmul.getBias() || matmul.getSumBatch() ||
      matmul->hasAttr(spmd::kStandsForAttr))
    return false;
  // Ranks with partial sums would each add the term.
  auto split = matmul->getAttrOfType<dist::SplitAttr>(spmd::kSplitAttr);
  dist::GridAttr grid = dist::gridOf(matmul);
  if (split && grid && !dist::cutOf(grid, split, "k").axes.empty())
    return false;
  // Behind a write, the matmul might read the new value of a variable.
  for (mlir::Operation *op = matmul; op && op != add; op = op->getNextNode())
    if (llvm::isa<nn::AssignOp>(op) || nn::isUpdate(op))
      return false;
  return true;
}

/// All operations of a kind, so that they can be replaced one by one.
template <typename OpT> llvm::SmallVector<OpT> collect(mlir::Operation *root) {
  llvm::SmallVector<OpT> found;
  root->walk([&](OpT op) { found.push_back(op); });
  return found;
}

} // namespace partita

#endif // PARTITA_PASSES_FUSE_NEIGHBOURS_H
