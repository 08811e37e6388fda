//===- JoinMoments.cpp - a norm's statistics in one message ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Recomputed.h"
#include "mlir/Dialect/Arith/IR/Arith.h"
#include "passes/Schedule/Overlap.h"
#include "passes/Schedule/Passes.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_JOINMOMENTS
#include "passes/Schedule/Passes.h.inc"
} // namespace partita

namespace {

/// Joins the all-reduces of a norm's mean and variance in one class of ranks.
class Moments {
public:
  Moments(spmd::AllReduceOp mean, spmd::AllReduceOp variance)
      : mean(mean), variance(variance), sum(mean.getX().getDefiningOp()),
        squares(variance.getX().getDefiningOp()) {}

  /// True if this class computes both from its elements. Only norms have a
  /// variance, so the two read the same tensor or a rematerialized copy.
  bool areComputed() {
    if (!arePaired() || !isa<nn::ReduceOp, nn::GroupMeanOp>(sum) ||
        !isa<nn::VarianceOp, nn::GroupMeanOp>(squares) ||
        sum->getNumOperands() != 1 || squares->getNumOperands() != 2 ||
        squares->getOperand(1) != mean.getY())
      return false;
    for (StringRef name : {"scale", "axes", "group_size"})
      if (sum->getAttr(name) != squares->getAttr(name))
        return false;
    // Nothing waits for the running statistics of a local batch norm.
    return isa<nn::GroupMeanOp>(sum) ||
           llvm::any_of(mean->getUsers(), llvm::IsaPred<nn::NormalizeOp>);
  }

  /// True if this class has no elements, and adds zeros.
  bool areEmpty() {
    return arePaired() && isa<nn::ConstantOp>(sum) &&
           isa<nn::ConstantOp>(squares);
  }

  void join() {
    RankedTensorType narrow = nn::tensorType(mean.getY());
    RankedTensorType wide = narrow.clone(Float64Type::get(mean.getContext()));
    mean->moveBefore(variance);
    if (areEmpty()) {
      for (Operation *zeros : {sum, squares}) {
        zeros->setAttr("value", DenseElementsAttr::get(wide, 0.0));
        zeros->getResult(0).setType(wide);
      }
    } else {
      weighOwnMoments(wide);
    }
    centre(narrow, wide);
  }

private:
  bool arePaired() {
    return sum && squares && sum->hasOneUse() && squares->hasOneUse() &&
           llvm::all_of(mean->getUsers(),
                        [&](Operation *user) {
                          return user == squares ||
                                 variance->isBeforeInBlock(user);
                        }) &&
           mean.getAxes() == variance.getAxes() &&
           nn::passOf(mean.getY()) == nn::passOf(variance.getY());
  }

  /// Gives the all-reduces this rank's terms of the means of x and of x^2.
  void weighOwnMoments(Type wide) {
    nn::PassBuilder builder(mean);
    double count = double(nn::tensorType(sum->getOperand(0)).getNumElements()) /
                   double(nn::tensorType(sum->getResult(0)).getNumElements());
    if (auto groups = dyn_cast<nn::GroupMeanOp>(sum))
      count *= double(groups.getGroupSize());
    double share =
        count * sum->getAttrOfType<FloatAttr>("scale").getValueAsDouble();
    squares->setOperand(1, sum->getResult(0));
    for (Operation *own : {sum, squares}) {
      own->setAttr("scale", builder.getF64FloatAttr(1 / count));
      own->removeAttr(spmd::kSplitAttr);
    }

    Location loc = mean.getLoc();
    auto loop = builder.create<nn::FusedOp>(
        loc, TypeRange{wide, wide}, ValueRange{mean.getX(), variance.getX()});
    loop->setAttr(spmd::kPartialOverAttr, mean.getAxes());
    nn::inheritRecomputed(sum, loop);
    mean.getXMutable().assign(loop.getResult(0));
    variance.getXMutable().assign(loop.getResult(1));

    Block &body = loop.getBody().emplaceBlock();
    auto b = OpBuilder::atBlockEnd(&body);
    auto widened = [&]() -> Value {
      return b.create<arith::ExtFOp>(loc, b.getF64Type(),
                                     body.addArgument(b.getF32Type(), loc));
    };
    Value m = widened(), v = widened();
    Value weight = b.create<arith::ConstantOp>(loc, b.getF64FloatAttr(share));
    Value raw =
        b.create<arith::AddFOp>(loc, v, b.create<arith::MulFOp>(loc, m, m));
    b.create<nn::YieldOp>(
        loc, ValueRange{b.create<arith::MulFOp>(loc, weight, m),
                        b.create<arith::MulFOp>(loc, weight, raw)});
  }

  /// Gives the users of the all-reduces the mean and the variance again.
  void centre(Type narrow, Type wide) {
    Value first = mean.getY(), second = variance.getY();
    SmallVector<OpOperand *> uses;
    for (Value moment : {first, second}) {
      llvm::append_range(uses, llvm::make_pointer_range(moment.getUses()));
      moment.setType(wide);
    }
    nn::PassBuilder b(variance);
    b.setInsertionPointAfter(variance);
    Location loc = mean.getLoc();
    Value m = b.create<nn::CastOp>(loc, narrow, first);
    Value v = b.create<nn::SubOp>(loc, second,
                                  b.create<nn::MulOp>(loc, first, first));
    // The variance of a constant may be rounded to just below zero.
    v = b.create<nn::AbsOp>(loc, b.create<nn::CastOp>(loc, narrow, v));
    for (OpOperand *use : uses)
      use->set(use->get() == first ? m : v);
  }

  spmd::AllReduceOp mean, variance;
  Operation *sum, *squares;
};

/// The classes that run `functions` have the same all-reduces, and change a
/// pair of them together or not at all.
void joinMoments(ArrayRef<func::FuncOp> functions) {
  SmallVector<SmallVector<spmd::AllReduceOp>> classes;
  for (func::FuncOp function : functions) {
    classes.emplace_back(function.getOps<spmd::AllReduceOp>());
    if (classes.back().size() != classes.front().size())
      return;
  }
  for (size_t i = 0; i + 1 < classes.front().size(); ++i) {
    SmallVector<Moments> all;
    for (ArrayRef<spmd::AllReduceOp> reduces : classes)
      all.emplace_back(reduces[i], reduces[i + 1]);
    size_t computed = llvm::count_if(all, std::mem_fn(&Moments::areComputed));
    size_t empty = llvm::count_if(all, std::mem_fn(&Moments::areEmpty));
    if (computed > 0 && computed + empty == all.size())
      for (Moments &moments : all)
        moments.join();
  }
}

struct JoinMomentsPass : partita::impl::JoinMomentsBase<JoinMomentsPass> {
  void runOnOperation() override {
    for (auto &[phase, functions] : spmd::functionsByPhase(getOperation()))
      joinMoments(functions);
  }
};

} // namespace
