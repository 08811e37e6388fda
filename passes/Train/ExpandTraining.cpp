//===- ExpandTraining.cpp - BatchNorm and Dropout in and out of training --===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Expands nn.batch_norm and nn.dropout by the function they stand in.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/Modes.h"
#include "passes/Train/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_EXPANDTRAINING
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

/// The channel statistics of `x`, over everything but dimension 1.
struct Statistics {
  Value mean;
  Value variance;
};

Statistics buildStatistics(OpBuilder &builder, Location loc, Value x,
                           bool local) {
  auto type = tensorType(x);
  SmallVector<int64_t> axes;
  int64_t count = 1;
  for (int64_t i = 0; i < type.getRank(); ++i)
    if (i != 1) {
      axes.push_back(i);
      count *= type.getDimSize(i);
    }
  double scale = 1.0 / std::max<int64_t>(count, 1);
  Statistics statistics;
  statistics.mean =
      builder.create<ReduceOp>(loc, ReduceKind::sum, x, axes, scale, local);
  statistics.variance = builder.create<VarianceOp>(
      loc, statistics.mean.getType(), x, statistics.mean,
      builder.getDenseI64ArrayAttr(axes), builder.getF64FloatAttr(scale),
      local ? builder.getUnitAttr() : UnitAttr());
  return statistics;
}

/// Updates the running statistics of one function. A module that is called
/// several times updates its statistics once after each call.
class RunningStatistics {
public:
  /// running = running * momentum + batch * (1 - momentum), with Bessel's
  /// correction for `count` values if that is above 1. The mark keeps the
  /// count.
  void update(OpBuilder &builder, Location loc, Value running, Value batch,
              double momentum, double count = 0) {
    double correction = count > 1 ? count / (count - 1) : 1.0;
    auto read = running.getDefiningOp<ReadOp>();
    Latest &latest = latestOf[read.getVariableAttr()];
    Type element = tensorType(running).getElementType();
    Value kept = builder.create<MulOp>(
        loc, latest.assign ? latest.assign.getValue() : running,
        scalarConstant(builder, loc, element, momentum));
    Value added = builder.create<MulOp>(
        loc, batch,
        scalarConstant(builder, loc, element, (1.0 - momentum) * correction));
    Value next = builder.create<AddOp>(loc, kept, added);
    if (latest.assign)
      latest.assign.erase();
    latest.assign = builder.create<AssignOp>(loc, read.getVariableAttr(), next);
    if (correction != 1.0)
      added.getDefiningOp()->setAttr(kUnbiasedAttr,
                                     builder.getF64FloatAttr(count));
    showToLaterReaders(builder, running, latest);
  }

private:
  struct Latest {
    AssignOp assign;
    /// What operations other than the updating ones read; null at first.
    Value visible;
  };

  static void showToLaterReaders(OpBuilder &builder, Value running,
                                 Latest &latest) {
    Value outdated = latest.visible ? latest.visible : running;
    auto isLater = [&](OpOperand &use) {
      auto norm = dyn_cast<BatchNormOp>(use.getOwner());
      return latest.assign->isBeforeInBlock(use.getOwner()) &&
             (!norm || norm.getMode() == BatchNormMode::frozen);
    };
    if (llvm::none_of(outdated.getUses(), isLater))
      return;
    latest.visible = builder.create<StopGradientOp>(latest.assign.getLoc(),
                                                    latest.assign.getValue());
    outdated.replaceUsesWithIf(latest.visible, isLater);
  }

  llvm::DenseMap<Attribute, Latest> latestOf;
};

Value normalize(OpBuilder &builder, BatchNormOp op, Value mean,
                Value variance) {
  return builder.create<NormalizeOp>(
      op.getLoc(), op.getType(), op.getX(), mean, variance, op.getGamma(),
      op.getBeta(), builder.getI64IntegerAttr(1), op.getEpsAttr());
}

/// A norm that subtracts each channel's own mean from `x` also subtracts the
/// bias of the convolution before it. So that gets the bias less its own value,
/// which has the same gradient and which a GPU need not add. Returns the bias
/// or null.
Value cancelBias(Value x) {
  auto conv = x.getDefiningOp<ConvOp>();
  Value bias = conv && conv->hasOneUse() ? Value(conv.getBias()) : Value();
  if (!bias)
    return {};
  OpBuilder builder(conv);
  Value value = builder.create<StopGradientOp>(conv.getLoc(), bias);
  conv.getBiasMutable().assign(
      builder.create<SubOp>(conv.getLoc(), bias, value));
  return bias;
}

Value expandBatchNorm(OpBuilder &builder, BatchNormOp op, bool training,
                      RunningStatistics &running) {
  if (!training || op.getMode() == BatchNormMode::frozen)
    return normalize(builder, op, op.getMean(), op.getVariance());
  Location loc = op.getLoc();
  bool local = op.getMode() == BatchNormMode::local;
  Value bias = cancelBias(op.getX());
  Statistics used = buildStatistics(builder, loc, op.getX(), local);
  // Running statistics are always those of the global batch, so that they stay
  // equal on all ranks.
  Statistics kept = local ? buildStatistics(builder, loc, op.getX(),
                                            /*local=*/false)
                          : used;
  Value y = normalize(builder, op, used.mean, used.variance);
  if (bias)
    kept.mean = builder.create<AddOp>(loc, kept.mean, bias);
  double momentum = op.getMomentum().convertToDouble();
  running.update(builder, loc, op.getMean(), kept.mean, momentum);
  auto count = static_cast<double>(
      ShapedType::getNumElements(withoutAxes(shapeOf(op.getX()), {1})));
  running.update(builder, loc, op.getVariance(), kept.variance, momentum,
                 op.getUnbiased() ? count : 0);
  return y;
}

Value expandDropout(OpBuilder &builder, DropoutOp op, bool training) {
  if (!training || op.getRatio().isZero())
    return op.getX();
  ArrayRef<int64_t> shape = shapeOf(op.getX());
  SmallVector<int64_t> start(shape.size(), 0);
  Value mask = builder.create<DropoutMaskOp>(
      op.getLoc(), op.getType(), op.getRatioAttr(), op.getStreamAttr(),
      builder.getDenseI64ArrayAttr(shape), builder.getDenseI64ArrayAttr(start),
      DenseI64ArrayAttr(), IntegerAttr(), UnitAttr());
  return builder.create<MulOp>(op.getLoc(), op.getX(), mask);
}

/// Keeps of each choice between the modes the side that `function` runs.
void chooseMode(func::FuncOp function, bool training) {
  bool hasChosen = false;
  function.walk([&](SelectOp select) {
    std::optional<bool> isOff = isDropoutOff(select.getCondition(), training);
    Value side = isOff == true ? select.getA() : select.getB();
    if (!isOff || side.getType() != select.getType())
      return;
    select.replaceAllUsesWith(side);
    hasChosen = true;
  });
  // A batch norm on the other side must not update its statistics.
  if (hasChosen)
    eraseDeadOperations(function);
}

struct ExpandTrainingPass
    : partita::impl::ExpandTrainingBase<ExpandTrainingPass> {
  void runOnOperation() override {
    std::optional<FunctionForm> form = FunctionForm::of(getOperation());
    for (auto function : getOperation().getOps<func::FuncOp>()) {
      bool training = form ? !form->evaluates : function.getName() == "step";
      chooseMode(function, training);
      RunningStatistics running;
      function.walk([&](Operation *op) {
        OpBuilder builder(op);
        Value replacement;
        if (auto norm = dyn_cast<BatchNormOp>(op))
          replacement = expandBatchNorm(builder, norm, training, running);
        else if (auto dropout = dyn_cast<DropoutOp>(op))
          replacement = expandDropout(builder, dropout, training);
        else if (auto groups = dyn_cast<GroupNormOp>(op);
                 groups && groups.getGroupSize() == 1)
          cancelBias(groups.getX());
        if (auto attention = dyn_cast<AttentionOp>(op);
            attention && !training) {
          attention.removeRatioAttr();
          attention.removeStreamAttr();
        }
        if (!replacement)
          return;
        op->getResult(0).replaceAllUsesWith(replacement);
        op->erase();
      });
    }
  }
};

} // namespace
