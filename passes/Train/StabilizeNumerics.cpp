//===- StabilizeNumerics.cpp - Stable forms of exported formulas ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Exporters spell some of PyTorch's functions as textbook formulas that
// overflow or have no gradient where the function itself is finite.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "mlir/IR/ImplicitLocOpBuilder.h"
#include "passes/Simplify/StaticValues.h"
#include "passes/Train/Passes.h"

#include <limits>

using namespace mlir;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_STABILIZENUMERICS
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

/// No floating-point type has a lowest number above that of float16.
constexpr double kLowestHalf = -65504;

Value scalarLike(ImplicitLocOpBuilder &b, Value like, double value) {
  return scalarConstant(b, b.getLoc(), tensorType(like).getElementType(),
                        value);
}

/// PyTorch adds -infinity where a boolean mask is false. Its exporter adds the
/// lowest finite number, with which a fully masked row attends to everything.
Value withInfiniteMask(Value scores) {
  auto add = scores.getDefiningOp<AddOp>();
  auto mask = add ? add.getB().getDefiningOp<SelectOp>() : SelectOp();
  if (!mask || splatValue(mask.getA()) != 0.0 ||
      splatValue(mask.getB()).value_or(0) > kLowestHalf ||
      shapeOf(mask.getCondition()) != shapeOf(mask))
    return scores;
  ImplicitLocOpBuilder b(mask.getLoc(), mask);
  Value infinite = b.create<SelectOp>(
      mask.getCondition(), mask.getA(),
      scalarLike(b, scores, -std::numeric_limits<double>::infinity()));
  return OpBuilder(add).create<AddOp>(add.getLoc(), add.getA(), infinite);
}

/// where(isnan(softmax(x)), 0, softmax(x)) hides NaN from the forward pass
/// only.
Value stableForm(SelectOp guard, partita::simplify::StaticValues &values) {
  auto softmax = guard.getB().getDefiningOp<SoftmaxOp>();
  auto isNaN = guard.getCondition().getDefiningOp<CompareOp>();
  if (!softmax || !isNaN || isNaN.getPredicate() != Predicate::ne ||
      isNaN.getA() != guard.getB() || isNaN.getB() != guard.getB() ||
      (splatValue(guard.getA()) != 0.0 &&
       values.numberOf(guard.getA()) != 0.0) ||
      guard.getType() != softmax.getType())
    return {};
  // The importer has made the softmax of PyTorch's attention safe already;
  // the exporter guards that one where the mask is boolean.
  Value scores =
      softmax.getSafe() ? withInfiniteMask(softmax.getX()) : softmax.getX();
  return OpBuilder(softmax).create<SoftmaxOp>(softmax.getLoc(), scores,
                                              softmax.getAxis(), /*safe=*/true);
}

/// softmax(q k + mask): all that the TorchScript exporter leaves of attention
/// with a floating-point mask.
bool isMaskedAttention(SoftmaxOp softmax) {
  auto add = softmax.getX().getDefiningOp<AddOp>();
  auto scores = add ? add.getA().getDefiningOp<MatmulOp>() : MatmulOp();
  return scores && tensorType(scores.getB()).getRank() > 2;
}

/// log(sigmoid(x)) and log(exp(x) + exp(y)).
Value stableForm(LogOp log) {
  ImplicitLocOpBuilder b(log.getLoc(), log);
  auto softplusOfMinus = [&](Value x) -> Value {
    return b.create<SoftplusOp>(b.create<NegOp>(x).getY());
  };
  if (auto sigmoid = log.getX().getDefiningOp<SigmoidOp>())
    return b.create<NegOp>(softplusOfMinus(sigmoid.getX()));
  auto sum = log.getX().getDefiningOp<AddOp>();
  auto left = sum ? sum.getA().getDefiningOp<ExpOp>() : ExpOp();
  auto right = sum ? sum.getB().getDefiningOp<ExpOp>() : ExpOp();
  if (!left || !right)
    return {};
  Value x = left.getX(), y = right.getX();
  // Equal infinities have no difference.
  Value areEqual = b.create<CompareOp>(Predicate::eq, x, y);
  Value gap = b.create<SubOp>(x, y);
  gap = b.create<SelectOp>(areEqual, scalarLike(b, x, 0), gap);
  Value larger = b.create<MaxOp>(x, y);
  return b.create<AddOp>(larger, softplusOfMinus(b.create<AbsOp>(gap)));
}

/// atan(y / x), the core of atan2, by the smaller of y / x and x / y.
Value stableForm(AtanOp atan) {
  auto ratio = atan.getX().getDefiningOp<DivOp>();
  if (!ratio || splatValue(ratio.getB()))
    return {};
  ImplicitLocOpBuilder b(atan.getLoc(), atan);
  Value y = ratio.getA(), x = ratio.getB();
  Value height = b.create<AbsOp>(y);
  Value isSteep =
      b.create<CompareOp>(Predicate::gt, height, b.create<AbsOp>(x));
  Value inverse = b.create<DivOp>(x, y);
  Value angle =
      b.create<AtanOp>(b.create<SelectOp>(isSteep, inverse, ratio).getY());
  Value sign = b.create<SignOp>(ratio.getY());
  Value vertical =
      b.create<MulOp>(sign, scalarLike(b, x, llvm::numbers::pi / 2));
  return b.create<SelectOp>(isSteep, b.create<SubOp>(vertical, angle), angle);
}

struct StabilizeNumericsPass
    : partita::impl::StabilizeNumericsBase<StabilizeNumericsPass> {
  void runOnOperation() override {
    if (failed(verifyFunctions(getOperation())))
      return signalPassFailure();
    partita::simplify::StaticValues values(getOperation());
    getOperation().walk([&](Operation *op) {
      Value stable;
      if (auto select = dyn_cast<SelectOp>(op))
        stable = stableForm(select, values);
      else if (auto log = dyn_cast<LogOp>(op))
        stable = stableForm(log);
      else if (auto atan = dyn_cast<AtanOp>(op))
        stable = stableForm(atan);
      if (!stable)
        return;
      op->getResult(0).replaceAllUsesWith(stable);
      op->erase();
    });
    getOperation().walk([](SoftmaxOp softmax) {
      if (isMaskedAttention(softmax))
        softmax.setSafe(true);
    });
  }
};

} // namespace
