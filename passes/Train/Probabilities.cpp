//===- Probabilities.cpp - Outputs that are probabilities -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/Probabilities.h"

#include "dialects/NN/IR/Factors.h"
#include "mlir/IR/ImplicitLocOpBuilder.h"
#include "passes/Simplify/Rewrites.h"
#include "passes/Simplify/StaticValues.h"

#include "llvm/ADT/TypeSwitch.h"

#include <cmath>

using namespace mlir;
using namespace partita::nn;

namespace partita {

namespace {

/// The activation is looked for among so many operations before the output.
constexpr int kHeadDepth = 24;

struct Interval {
  double low = -INFINITY, high = INFINITY;
  /// True if an activation that bounds its values has come since the last
  /// layer.
  bool isSquashed = false;

  bool isUnit() const { return low >= -1e-6 && high <= 1 + 1e-6; }
  Interval operator+(Interval b) const { return {low + b.low, high + b.high}; }
  Interval operator-() const { return {-high, -low}; }
  Interval operator*(Interval b) const {
    auto times = [](double x, double y) {
      return x == 0 || y == 0 ? 0 : x * y;
    };
    auto [least, most] = std::minmax({times(low, b.low), times(low, b.high),
                                      times(high, b.low), times(high, b.high)});
    return {least, most};
  }
};

/// True if the elements of the result are elements of the float operands.
bool picksElements(Operation *op) {
  if (isa_and_nonnull<CastOp>(op))
    return isa<FloatType>(tensorType(op->getOperand(0)).getElementType());
  // A mean of one element is that element.
  if (auto reduce = dyn_cast_or_null<ReduceOp>(op))
    return reduce.getScale().isExactlyValue(1) &&
           tensorType(reduce).getNumElements() ==
               tensorType(reduce.getX()).getNumElements();
  return isa_and_nonnull<ReshapeOp, TransposeOp, SliceOp, BroadcastOp, ConcatOp,
                         GatherOp>(op);
}

bool holdsFloats(Value value) {
  return isa<FloatType>(tensorType(value).getElementType());
}

/// Bounds the values that lead to an output, by interval arithmetic.
class Ranges {
public:
  explicit Ranges(Value output)
      : values(output.getParentRegion()->getParentOfType<ModuleOp>()) {}

  Interval of(Value value, int depth = kHeadDepth) {
    Operation *op = value.getDefiningOp();
    if (tensorType(value).getElementType().isInteger(1))
      return {0, 1};
    if (!op || depth == 0)
      return {};
    if (auto found = known.find(value); found != known.end())
      return found->second;
    if (std::optional<double> number = numberOf(value))
      return {*number, *number};
    auto operands = llvm::map_to_vector(
        op->getOperands(), [&](Value each) { return of(each, depth - 1); });
    Interval result = bound(op, operands);
    result.isSquashed = squashes(op, operands);
    return known[value] = result;
  }

  std::optional<double> numberOf(Value value) {
    std::optional<double> number = splatValue(value);
    return number ? number : values.numberOf(value);
  }

private:
  bool squashes(Operation *op, ArrayRef<Interval> x) {
    if (isa<SigmoidOp, SoftmaxOp, ExpOp, ClipOp>(op))
      return true;
    if (isa<DivOp>(op) && x[0].low >= 0)
      return true;
    if (isa<LogOp, LogSoftmaxOp, LayerNormOp, RecurrentOp, AttentionOp>(op))
      return false;
    // A matrix behind a softmax may add up the probabilities of some classes.
    if (isa<MatmulOp, ConvOp, ConvInputGradOp>(op))
      return op->getOperand(0).getDefiningOp<SoftmaxOp>() ||
             (x[0].isUnit() && !values.isTrained(op->getOperand(1)));
    return llvm::any_of(x, [](Interval each) { return each.isSquashed; });
  }

  /// True if `divisor` is at least a sum that `x`, which is not negative, is
  /// in.
  bool includes(Value divisor, Value x, int depth = kHeadDepth) {
    Operation *op = divisor.getDefiningOp();
    if (divisor == x || !op || depth == 0)
      return divisor == x;
    auto sum = dyn_cast<ReduceOp>(op);
    if (isa<ReshapeOp, BroadcastOp, AbsOp>(op) ||
        (sum && sum.getKind() == ReduceKind::sum &&
         sum.getScale().isExactlyValue(1)))
      return includes(op->getOperand(0), x, depth - 1);
    // A guard against a sum of 0 adds a number, or takes one in its place.
    if (!isa<AddOp, MaxOp, SelectOp>(op))
      return false;
    Value a = op->getOperands().take_back(2)[0], b = op->getOperands().back();
    if (numberOf(a))
      std::swap(a, b);
    return numberOf(b) >= 0.0 && includes(a, x, depth - 1);
  }

  Interval bound(Operation *op, ArrayRef<Interval> x) {
    Interval hull{INFINITY, -INFINITY};
    for (auto [operand, each] : llvm::zip(op->getOperands(), x))
      if (holdsFloats(operand))
        hull = {std::min(hull.low, each.low), std::max(hull.high, each.high)};
    if (holdsFloats(op->getResult(0)) &&
        (picksElements(op) || isa<SelectOp>(op)))
      return hull;
    return llvm::TypeSwitch<Operation *, Interval>(op)
        .Case<SigmoidOp, SoftmaxOp>([](auto) { return Interval{0, 1}; })
        .Case<TanhOp, ErfOp>([](auto) { return Interval{-1, 1}; })
        .Case<SoftplusOp, AbsOp>([](auto) { return Interval{0, INFINITY}; })
        .Case<CastOp, MaxPoolOp, StopGradientOp>([&](auto) { return x[0]; })
        .Case([](LogSoftmaxOp) { return Interval{-INFINITY, 0}; })
        // Resizes and pools take means, in which padding counts as 0.
        .Case<RemapOp, AvgPoolOp>([&](auto) { return x[0] * Interval{0, 1}; })
        .Case([&](PadOp pad) {
          double fill = pad.getValue().convertToDouble();
          return Interval{std::min(x[0].low, fill), std::max(x[0].high, fill)};
        })
        .Case([&](ExpOp) {
          return Interval{std::exp(x[0].low), std::exp(x[0].high)};
        })
        .Case([&](ReluOp) {
          return Interval{std::max(x[0].low, 0.0), std::max(x[0].high, 0.0)};
        })
        .Case([&](MaxOp) {
          return Interval{std::max(x[0].low, x[1].low), hull.high};
        })
        .Case([&](MinOp) {
          return Interval{hull.low, std::min(x[0].high, x[1].high)};
        })
        .Case([&](ClipOp clip) {
          Interval y = x[0];
          if (FloatAttr low = clip.getLowAttr())
            y.low = std::max(y.low, low.getValueAsDouble());
          if (FloatAttr high = clip.getHighAttr())
            y.high = std::min(y.high, high.getValueAsDouble());
          return y;
        })
        .Case([&](NegOp) { return -x[0]; })
        .Case([&](AddOp) { return x[0] + x[1]; })
        .Case([&](SubOp) { return x[0] + -x[1]; })
        .Case([&](MulOp) { return x[0] * x[1]; })
        .Case([&](DivOp div) {
          if (x[0].low >= 0 && includes(div.getB(), div.getA()))
            return Interval{0, 1};
          return x[1].low > 0 ? x[0] * Interval{1 / x[1].high, 1 / x[1].low}
                              : Interval();
        })
        .Case([&](ReduceOp reduce) {
          double factor = reduce.getScale().convertToDouble();
          if (reduce.getKind() == ReduceKind::sum)
            for (int64_t axis : reduce.getAxes())
              factor *= double(shapeOf(reduce.getX())[axis]);
          return reduce.getKind() != ReduceKind::prod || x[0].isUnit()
                     ? x[0] * Interval{factor, factor}
                     : Interval();
        })
        .Default([](auto) { return Interval(); });
  }

  simplify::StaticValues values;
  DenseMap<Value, Interval> known;
};

/// Builds a function of each probability, from the logits where they exist.
class Logits {
public:
  Logits(OpBuilder &builder, Location loc, Value output)
      : b(loc, builder), ranges(output) {}

  /// Applies `leaf` before the operations that have only moved the elements.
  Value beforeMoves(Value p, function_ref<Value(Value)> leaf,
                    int depth = kHeadDepth) {
    Operation *op = p.getDefiningOp();
    if (Value done = made.lookup(p))
      return done;
    if (!picksElements(op) || depth == 0)
      return made[p] = leaf(p);
    auto operands = llvm::map_to_vector(op->getOperands(), [&](Value each) {
      return holdsFloats(each) ? beforeMoves(each, leaf, depth - 1) : each;
    });
    if (isa<ReshapeOp, ReduceOp>(op))
      return simplify::reshaped(b, b.getLoc(), operands[0], shapeOf(p));
    Operation *copy = b.clone(*op);
    copy->setOperands(operands);
    return made[p] = copy->getResult(0);
  }

  /// Returns log(p).
  Value logarithm(Value p) {
    if (auto softmax = p.getDefiningOp<SoftmaxOp>())
      return b.create<LogSoftmaxOp>(softmax.getX(), softmax.getAxis());
    if (auto exp = p.getDefiningOp<ExpOp>())
      return exp.getX();
    if (Value x = beforeSigmoid(p))
      return negated(b.create<SoftplusOp>(negated(x)));
    return guardedLog(p);
  }

  /// Returns log(p / (1 - p)).
  Value odds(Value p) {
    if (Value x = beforeSigmoid(p))
      return x;
    Value yes = logarithm(p);
    return b.create<SubOp>(yes, guardedLog(b.create<SubOp>(number(p, 1), p)));
  }

private:
  Value negated(Value x) { return b.create<NegOp>(x); }
  Value number(Value like, double value) {
    return scalarConstant(b, b.getLoc(), tensorType(like).getElementType(),
                          value);
  }

  /// Returns x if `p` is sigmoid(x) or 1 - sigmoid(-x), and else null.
  Value beforeSigmoid(Value p) {
    auto rest = p.getDefiningOp<SubOp>();
    bool isRest = rest && ranges.numberOf(rest.getA()) == 1.0 &&
                  rest.getB().getType() == p.getType();
    auto sigmoid = (isRest ? Value(rest.getB()) : p).getDefiningOp<SigmoidOp>();
    if (!sigmoid)
      return {};
    return isRest ? negated(sigmoid.getX()) : Value(sigmoid.getX());
  }

  /// Unlike a clip, the added number leaves a gradient to tiny probabilities.
  Value guardedLog(Value p) {
    constexpr double kGuard = 1e-12;
    Value positive = b.create<ReluOp>(p);
    return b.create<LogOp>(b.create<AddOp>(positive, number(p, kGuard)).getY());
  }

  ImplicitLocOpBuilder b;
  Ranges ranges;
  DenseMap<Value, Value> made;
};

} // namespace

Scores classifyScores(Value output) {
  Interval range = Ranges(output).of(output);
  if (range.isUnit())
    return Scores::probabilities;
  return range.isSquashed ? Scores::unknown : Scores::logits;
}

std::optional<int64_t> softmaxAxisOf(Value output) {
  SmallVector<Operation *> moves;
  while (isa_and_nonnull<ReshapeOp, TransposeOp, CastOp, SliceOp>(
      output.getDefiningOp()))
    output = moves.emplace_back(output.getDefiningOp())->getOperand(0);
  auto softmax = output.getDefiningOp<SoftmaxOp>();
  if (!softmax)
    return std::nullopt;
  auto axis = static_cast<int>(softmax.getAxis());
  std::optional<Factor> classes = Factor{axis, 1, shapeOf(output)[axis], 1};
  for (Operation *move : llvm::reverse(moves))
    if (classes)
      classes = followFactor(move->getOpOperand(0), *classes);
  if (!classes || classes->outer * classes->inner != 1)
    return std::nullopt;
  return classes->dim;
}

Value classLogitsOf(OpBuilder &builder, Location loc, Value probabilities,
                    int64_t axis) {
  Logits logits(builder, loc, probabilities);
  bool hasLogits = softmaxAxisOf(probabilities) == axis;
  return logits.beforeMoves(probabilities, [&](Value p) -> Value {
    auto softmax = p.getDefiningOp<SoftmaxOp>();
    return softmax && hasLogits ? Value(softmax.getX()) : logits.logarithm(p);
  });
}

Value binaryLogitsOf(OpBuilder &builder, Location loc, Value probabilities) {
  Logits logits(builder, loc, probabilities);
  return logits.beforeMoves(probabilities,
                            [&](Value p) { return logits.odds(p); });
}

} // namespace partita
