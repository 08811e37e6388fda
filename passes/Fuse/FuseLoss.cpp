//===- FuseLoss.cpp - The output projection joins its loss ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/Recomputed.h"
#include "passes/Fuse/LogitChain.h"
#include "passes/Fuse/Neighbours.h"
#include "passes/Fuse/Passes.h"
#include "passes/Simplify/Rewrites.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_FUSELOSS
#include "passes/Fuse/Passes.h.inc"
} // namespace partita

namespace {

/// True for the cheap operations that turn labels and masks into the weights of
/// rows, if they give the same result in front of `loss`.
bool canPrecede(Operation *op, CrossEntropyOp loss) {
  if (dist::stageOf(op) && dist::stageOf(op) != dist::stageOf(loss))
    return false;
  if (auto read = dyn_cast<ReadOp>(op))
    return llvm::none_of(op->getBlock()->getOps<AssignOp>(),
                         [&](AssignOp each) {
                           return each.getVariable() == read.getVariable();
                         });
  // A sum of integers is imported as a cumulative one.
  return isa<PointwiseOpInterface, ConstantOp, IotaOp, BroadcastOp, ReshapeOp,
             TransposeOp, SliceOp, PadOp, ConcatOp, GatherOp, ReduceOp,
             CumSumOp, LabelWeightOp, FirstSampleOp, spmd::SliceOp,
             spmd::AllReduceOp, spmd::AllGatherOp>(op);
}

/// Moves the operations that compute `value` in front of `loss`, into the
/// forward pass. Returns false and moves nothing if one of them has to stay,
/// as one that reads the losses does.
bool computeBefore(Value value, CrossEntropyOp loss) {
  SetVector<Operation *> late;
  auto require = [&](Value needed) {
    if (!isReadyAt(needed, loss))
      late.insert(needed.getDefiningOp());
  };
  require(value);
  for (size_t i = 0; i < late.size(); ++i) {
    if (!canPrecede(late[i], loss))
      return false;
    llvm::for_each(late[i]->getOperands(), require);
  }
  auto inOrder = late.takeVector();
  llvm::sort(inOrder, std::mem_fn(&Operation::isBeforeInBlock));
  for (Operation *op : inOrder) {
    op->moveBefore(loss);
    setPass(op, passOf(loss.getOperation()));
    op->removeAttr(kRecomputedAttr);
    op->removeAttr(kRematerializedAttr);
  }
  return true;
}

/// A linear layer whose logits only the loss reads, and their gradients.
class LossHead : LogitChain {
public:
  LossHead(CrossEntropyOp loss, const LogitChain &chain)
      : LogitChain(chain), loss(loss) {}

  bool match() {
    Value logits = loss.getLogits();
    if (!isPlain(linear) || linear.getTransposeA() ||
        shapeOf(linear.getB()).size() != 2 ||
        loss.getAxis() + 1 != shapeOf(logits).size() ||
        shapeOf(logits).back() != shapeOf(linear).back())
      return false;
    return llvm::all_of(gradientUses,
                        [&](OpOperand *use) { return takeGradient(*use); }) &&
           dx;
  }

  void rewrite() {
    // The gradients become results of the forward pass.
    PassBuilder builder(loss);
    if (factor && !isReadyAt(factor, loss))
      factor = builder.clone(*factor.getDefiningOp())->getResult(0);
    // A mask or a count of labels is known before the losses are.
    if (rowWeights && computeBefore(rowWeights, loss)) {
      factor = factorsOfRows(builder);
      rowWeights = nullptr;
    }
    LinearCrossEntropyOp head = build(builder, factor, /*hasSums=*/!rowWeights);
    head->setDiscardableAttrs(loss->getDiscardableAttrDictionary());
    loss.replaceAllUsesWith(head.getLosses());
    if (!rowWeights)
      replaceGradients(builder, head);
    else if (dw || dbias)
      repeatWithRowWeights();
    else
      weighInputGradient(head);
  }

private:
  /// With `hasSums`, it has the gradients of the weight and the bias too.
  LinearCrossEntropyOp build(OpBuilder &builder, Value factors, bool hasSums) {
    Location loc = builder.getFusedLoc({linear.getLoc(), loss.getLoc()});
    SmallVector<int64_t> rows(shapeOf(loss.getLabels()));
    rows.push_back(shapeOf(linear.getA()).back());
    auto typeOf = [&](Value value) {
      return value && hasSums ? value.getType() : Type();
    };
    auto unless = [&](double number, float neutral) {
      return float(number) == neutral ? FloatAttr()
                                      : builder.getF64FloatAttr(number);
    };
    return builder.create<LinearCrossEntropyOp>(
        loc, loss.getType(), tensorType(dx).clone(rows), typeOf(dw),
        typeOf(dbias), simplify::reshaped(builder, loc, linear.getA(), rows),
        linear.getB(), linear.getBias(), loss.getLabels(), factors,
        linear.getTransposeB(), grad.getScale(), loss.getReweighted(),
        linear.getTf32(), unless(scale, 1), unless(softcap, 0));
  }

  Value factorsOfRows(OpBuilder &builder) {
    Value factors =
        simplify::reshaped(builder, loss.getLoc(), rowWeights, shapeOf(loss));
    return factor ? builder.create<MulOp>(loss.getLoc(), factors, factor)
                  : factors;
  }

  void replaceGradients(OpBuilder &builder, LinearCrossEntropyOp head) {
    dx.replaceAllUsesWith(
        simplify::reshaped(builder, head.getLoc(), head.getDx(), shapeOf(dx)));
    if (dw)
      dw.replaceAllUsesWith(head.getDw());
    if (dbias)
      dbias.replaceAllUsesWith(head.getDbias());
  }

  /// A row of dx depends on that row's loss alone, so it can be weighed later.
  void weighInputGradient(LinearCrossEntropyOp head) {
    PassBuilder builder(dx.getDefiningOp());
    Location loc = dx.getLoc();
    SmallVector<int64_t> column(shapeOf(dx));
    column.back() = 1;
    Value unweighted =
        simplify::reshaped(builder, loc, head.getDx(), shapeOf(dx));
    auto castTo = [&](Value x, Type element) -> Value {
      if (tensorType(x).getElementType() == element)
        return x;
      return builder.create<CastOp>(loc, tensorType(x).clone(element), x);
    };
    Value product = builder.create<MulOp>(
        loc, castTo(unweighted, builder.getF32Type()),
        simplify::reshaped(builder, loc, rowWeights, column));
    dx.replaceAllUsesWith(castTo(product, tensorType(dx).getElementType()));
  }

  /// Sums over the rows need the weights first, so the backward pass computes
  /// the logits again.
  void repeatWithRowWeights() {
    Operation *first = dx.getDefiningOp();
    for (Value gradient : {dw, dbias})
      if (gradient && gradient.getDefiningOp()->isBeforeInBlock(first))
        first = gradient.getDefiningOp();
    PassBuilder builder(first);
    LinearCrossEntropyOp head =
        build(builder, factorsOfRows(builder), /*hasSums=*/true);
    head->setDiscardableAttrs(grad->getDiscardableAttrDictionary());
    replaceGradients(builder, head);
  }

  static bool isPlain(MatmulOp matmul) {
    return !matmul.getRelu() && !matmul.getAddend() &&
           matmul.getAlpha().isExactlyValue(1);
  }

  /// False if `use` of the logits' gradient is none of the layer's gradients.
  bool takeGradient(OpOperand &use) {
    auto take = [&](Value &gradient, bool fits) {
      return fits && !std::exchange(gradient, use.getOwner()->getResult(0));
    };
    if (shapeOf(use.get()) != shapeOf(linear))
      return false;
    if (sumsRows(use.getOwner()))
      return take(dbias, static_cast<bool>(linear.getBias()));
    auto matmul = dyn_cast<MatmulOp>(use.getOwner());
    if (!matmul || !isPlain(matmul) || matmul.getBias())
      return false;
    if (!matmul.getTransposeA())
      return take(dx, isSameOrDecodedAgain(matmul.getB(), linear.getB()) &&
                          matmul.getTransposeB() != linear.getTransposeB());
    return take(dw, !matmul.getTransposeB() &&
                        matmul->getOperand(linear.getTransposeB()) ==
                            linear.getA() &&
                        shapeOf(matmul) == shapeOf(linear.getB()));
  }

  CrossEntropyOp loss;
  Value dx, dw, dbias;
};

struct FuseLossPass : partita::impl::FuseLossBase<FuseLossPass> {
  using FuseLossBase::FuseLossBase;

  void runOnOperation() override {
    // A head computes gradients in the forward pass, which in a function does
    // not know the gradient of the loss.
    if (compilesToFunction(getOperation()))
      return;
    // All rank classes or none: the checker pairs their means by order.
    std::vector<LossHead> heads;
    int64_t largest = 0;
    for (CrossEntropyOp loss : collect<CrossEntropyOp>(getOperation())) {
      if (llvm::none_of(loss.getLogits().getUsers(),
                        llvm::IsaPred<CrossEntropyGradOp>))
        continue;
      std::optional<LogitChain> chain = LogitChain::of(loss);
      if (!chain || !heads.emplace_back(loss, *chain).match())
        return;
      largest = std::max(largest, byteSize(tensorType(loss.getLogits())));
    }
    if (largest < minBytes)
      return;
    for (LossHead &head : heads)
      head.rewrite();
    eraseDeadOperations(getOperation());
  }
};

} // namespace
