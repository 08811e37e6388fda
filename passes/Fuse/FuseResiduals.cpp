//===- FuseResiduals.cpp - Layer norms take in residual sums --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Recomputed.h"
#include "passes/Fuse/Dropouts.h"
#include "passes/Fuse/Neighbours.h"
#include "passes/Fuse/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_FUSERESIDUALS
#include "passes/Fuse/Passes.h.inc"
} // namespace partita

namespace {

bool isPlainSum(AddOp add) {
  return add && !add->hasAttr(spmd::kStandsForAttr) &&
         add.getA().getType() == add.getType() &&
         add.getB().getType() == add.getType();
}

/// Whether a loop that makes `term` would take in the sum for free.
bool isMadeByLoop(Value term) {
  return term.hasOneUse() && beforeUpcast(term) == term &&
         term.getDefiningOp<PointwiseOpInterface>();
}

/// Returns the dropout behind `term`, if nothing else needs its result.
std::optional<Dropout> dropoutOnlyFor(Value term) {
  return term.hasOneUse() ? Dropout::behind(term) : std::nullopt;
}

void fuseSum(LayerNormOp norm) {
  auto add = norm.getX().getDefiningOp<AddOp>();
  if (norm.getBranch() || !isPlainSum(add) ||
      isRecomputed(add) != isRecomputed(norm) ||
      llvm::any_of(add->getUsers(), [&](Operation *user) {
        return user->isBeforeInBlock(norm);
      }))
    return;
  Value x = add.getA(), branch = add.getB();
  if (!dropoutOnlyFor(branch) && (dropoutOnlyFor(x) || beforeUpcast(x) != x))
    std::swap(x, branch);
  std::optional<Dropout> dropout = dropoutOnlyFor(branch);
  if (dropout)
    branch = dropout->x;
  if (isMadeByLoop(x) || isMadeByLoop(branch))
    return;
  auto fused = OpBuilder(norm).create<LayerNormOp>(
      norm.getLoc(), norm.getY().getType(), add.getType(), /*rounded=*/Type(),
      x, beforeUpcast(branch), norm.getGamma(), norm.getBeta(),
      dropout ? dropout->kept : Value(), norm.getEps(), norm.getRms(),
      dropout ? dropout->mask.getRatioAttr() : FloatAttr());
  fused->setDiscardableAttrs(norm->getDiscardableAttrDictionary());
  norm.getY().replaceAllUsesWith(fused.getY());
  norm.erase();
  add.replaceAllUsesWith(fused.getSum());
  add.erase();
}

/// The sums of a norm's gradient are partial over all axes that split it. That
/// of a bias is not if these shard it, as where each rank has a single head.
bool hasShardedResult(Operation *sum) {
  auto split = sum->getAttrOfType<dist::SplitAttr>(spmd::kSplitAttr);
  dist::GridAttr grid = dist::gridOf(sum);
  return split && grid &&
         llvm::any_of(cast<PartitionableOp>(sum).getIterationSpace().dims,
                      [&](const IterationDim &dim) {
                        return dim.kind != DimKind::reduction &&
                               !dist::cutOf(grid, split, dim.name).axes.empty();
                      });
}

/// Returns the dropout of `dx` if `grad` can apply it. A mask that is drawn
/// again for the gradient moves up.
std::optional<Dropout> dropoutOfGradient(Value dx, LayerNormGradOp grad) {
  std::optional<Dropout> dropout = Dropout::after(dx);
  if (!dropout || isReadyAt(dropout->kept, grad))
    return dropout;
  if (dropout->kept != dropout->mask.getY())
    return std::nullopt;
  dropout->mask->moveBefore(grad);
  return dropout;
}

/// Returns the form of a branch's `gradient` that the norm writes beside dx, if
/// any.
Value branchGradient(Value gradient, Value dbias, bool drops) {
  Value rounded;
  for (Operation *user : gradient.getUsers())
    if (auto cast = dyn_cast<CastOp>(user); cast && hasHalves(cast))
      rounded = cast;
  // If nothing reads dx in f32, partita-fold-casts writes it in 16 bits alone.
  if (!drops)
    return gradient.hasOneUse() && !dbias ? Value() : rounded;
  // The gradient after the dropout is written once, in f32 if that is read.
  auto isTakenIn = [&](Operation *user) {
    return llvm::is_contained(user->getResults(), rounded) ||
           llvm::is_contained(user->getResults(), dbias);
  };
  return rounded && llvm::all_of(gradient.getUsers(), isTakenIn) ? rounded
                                                                 : gradient;
}

void fuseSum(LayerNormGradOp grad) {
  Value dx = grad.getDx(), dsum;
  if (grad.getDsum() || grad.getDbranch() || grad.getDbias())
    return;
  if (auto add = onlyUser<AddOp>(dx); isPlainSum(add)) {
    Value other = add.getA() == dx ? add.getB() : add.getA();
    if (isReadyAt(other, grad)) {
      dsum = other;
      dx = add;
    }
  }
  std::optional<Dropout> dropout = dropoutOfGradient(dx, grad);
  const Value ofBranch = dropout ? dropout->y : dx;
  SmallVector<OpOperand *> uses;
  collectUses(ofBranch, uses);
  Value dbias;
  for (OpOperand *use : uses)
    if (sumsRows(use->getOwner()) && !hasShardedResult(use->getOwner()) &&
        shapeOf(use->get()).back() == shapeOf(dx).back())
      dbias = use->getOwner()->getResult(0);
  Value dbranch = branchGradient(ofBranch, dbias, dropout.has_value());
  if (!dsum && !dbranch && !dbias)
    return;
  auto typeOf = [](Value value) { return value ? value.getType() : Type(); };
  auto fused = OpBuilder(grad).create<LayerNormGradOp>(
      grad.getLoc(), dx.getType(), typeOf(dbranch), typeOf(grad.getDgamma()),
      typeOf(grad.getDbeta()), typeOf(dbias), grad.getDy(), grad.getX(),
      grad.getGamma(), dsum, dropout ? dropout->kept : Value(), grad.getEps(),
      grad.getRms(), dropout ? dropout->mask.getRatioAttr() : FloatAttr());
  fused->setDiscardableAttrs(grad->getDiscardableAttrDictionary());
  const Value all[] = {dx, dbranch, grad.getDgamma(), grad.getDbeta(), dbias};
  auto replaced = llvm::to_vector(
      llvm::make_filter_range(all, [](Value each) { return bool(each); }));
  for (auto [before, now] : llvm::zip_equal(replaced, fused.getResults()))
    before.replaceAllUsesWith(now);
}

struct FuseResidualsPass : partita::impl::FuseResidualsBase<FuseResidualsPass> {
  void runOnOperation() override {
    for (LayerNormOp norm : collect<LayerNormOp>(getOperation()))
      fuseSum(norm);
    for (LayerNormGradOp grad : collect<LayerNormGradOp>(getOperation()))
      fuseSum(grad);
    eraseDeadOperations(getOperation());
  }
};

} // namespace
