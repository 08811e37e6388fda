//===- NormFormula.cpp - Norms in any spelling ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The values around a square root are multiplied out, as polynomials in x, its
// moments, the root, a scale and a shift. All spellings of a norm then give the
// same polynomial.
//
//===----------------------------------------------------------------------===//

#include "passes/Simplify/NormFormula.h"

#include "llvm/ADT/SetVector.h"

#include <cmath>
#include <map>

using namespace mlir;
using namespace partita::nn;

namespace partita::simplify {

namespace {

enum Unknown { kX, kMean, kMeanSquare, kRoot, kGamma, kBeta, kUnknowns };

/// A norm has no longer chain of operations.
constexpr int kNormDepth = 32;

struct Polynomial {
  using Powers = std::array<int, kUnknowns>;

  static Polynomial number(double value) { return Polynomial().add({}, value); }
  static Polynomial of(Unknown unknown, int power = 1) {
    Powers powers = {};
    powers[unknown] = power;
    return Polynomial().add(powers, 1);
  }

  Polynomial &add(Powers powers, double factor) {
    // Files hold 1 / n in float32, so terms do not cancel exactly.
    if (std::abs(terms[powers] += factor) <= 1e-6 * std::abs(factor))
      terms.erase(powers);
    return *this;
  }
  Polynomial operator+(Polynomial sum) const {
    for (auto [powers, factor] : terms)
      sum.add(powers, factor);
    return sum;
  }
  Polynomial operator*(const Polynomial &other) const {
    Polynomial product;
    for (auto [left, a] : terms)
      for (auto [right, b] : other.terms) {
        Powers powers;
        for (int i = 0; i < kUnknowns; ++i)
          powers[i] = left[i] + right[i];
        product.add(powers, a * b);
      }
    return product;
  }
  Polynomial operator-(const Polynomial &other) const {
    return *this + other * number(-1);
  }
  bool operator==(const Polynomial &other) const {
    return (*this - other).terms.empty();
  }
  /// Nothing of a higher degree is part of a norm.
  bool isSmall() const {
    return llvm::all_of(
        llvm::make_first_range(terms), [](const Powers &powers) {
          return llvm::all_of(powers,
                              [](int each) { return std::abs(each) <= 2; });
        });
  }

  std::map<Powers, double> terms;
};

class NormMatcher {
public:
  NormMatcher(StaticValues &values, const DenseSet<Value> &data)
      : values(values), data(data) {}

  std::optional<NormFormula> match(Operation *root, int power);

private:
  using Formula = std::optional<Polynomial>;

  std::optional<double> numberOf(Value value) {
    while (isa_and_nonnull<BroadcastOp, ReshapeOp>(value.getDefiningOp()))
      value = value.getDefiningOp()->getOperand(0);
    std::optional<double> number = splatValue(value);
    return number || data.contains(value) ? number : values.numberOf(value);
  }
  bool isStatistic(Value value) const {
    return tensorType(value).getNumElements() ==
           ShapedType::getNumElements(kept);
  }

  /// Returns the sums that `value` is made of by point-wise operations.
  static SmallVector<ReduceOp> sumsBehind(Value value);
  bool findInput(Value variance);
  Formula formulaOf(Value value, int depth = kNormDepth);
  Formula formulaOf(OpOperand &operand, int depth);
  Formula combine(Operation *op, ArrayRef<Polynomial> x) const;

  StaticValues &values;
  const DenseSet<Value> &data;
  NormFormula norm;
  /// The shape of a statistic that broadcasts to x.
  SmallVector<int64_t> kept;
  DenseMap<Value, Formula> formulas;
};

SmallVector<ReduceOp> NormMatcher::sumsBehind(Value value) {
  SetVector<Value> sources;
  sources.insert(value);
  SmallVector<ReduceOp> sums;
  for (size_t i = 0; i < std::min<size_t>(sources.size(), kNormDepth); ++i) {
    Operation *op = sources[i].getDefiningOp();
    if (auto sum = dyn_cast_or_null<ReduceOp>(op))
      sums.push_back(sum);
    else if (isa_and_nonnull<PointwiseOpInterface, ReshapeOp, BroadcastOp>(op))
      sources.insert(op->operand_begin(), op->operand_end());
  }
  return sums;
}

bool NormMatcher::findInput(Value variance) {
  for (ReduceOp sum : sumsBehind(variance)) {
    auto square = sum.getX().getDefiningOp<MulOp>();
    if (!square || square.getA() != square.getB())
      continue;
    norm.x = square.getA();
    norm.axes = sum.getAxes();
    if (auto centred = norm.x.getDefiningOp<SubOp>())
      for (ReduceOp mean : sumsBehind(centred.getB()))
        if (mean.getX() == centred.getA() && mean.getAxes() == norm.axes &&
            centred.getA().getType() == centred.getType())
          norm.x = centred.getA();
    kept = llvm::to_vector(shapeOf(norm.x));
    for (int64_t axis : norm.axes)
      kept[axis] = 1;
    formulas[norm.x] = Polynomial::of(kX);
    return !isStatistic(norm.x) && !llvm::is_contained(shapeOf(norm.x), 0);
  }
  return false;
}

NormMatcher::Formula NormMatcher::formulaOf(OpOperand &operand, int depth) {
  Operation *op = operand.getOwner();
  Value value = operand.get();
  if (std::optional<double> number = numberOf(value))
    return Polynomial::number(*number);
  // A statistic must meet x along the right dimensions.
  bool isWhole = !isStatistic(op->getResult(0));
  if (data.contains(value))
    return isWhole && isStatistic(value) &&
                   broadcastShapes(shapeOf(value), kept) != kept
               ? std::nullopt
               : formulaOf(value, depth);
  Value &vector = isa<MulOp>(op) ? norm.gamma : norm.beta;
  if ((!isWhole && !llvm::equal(shapeOf(op->getResult(0)), kept)) ||
      (vector && vector != value))
    return std::nullopt;
  vector = value;
  return Polynomial::of(isa<MulOp>(op) ? kGamma : kBeta);
}

NormMatcher::Formula NormMatcher::combine(Operation *op,
                                          ArrayRef<Polynomial> x) const {
  if (isa<ReshapeOp, BroadcastOp>(op))
    return x[0];
  if (isa<NegOp>(op))
    return Polynomial() - x[0];
  if (isa<AddOp, SubOp>(op))
    return isa<AddOp>(op) ? x[0] + x[1] : x[0] - x[1];
  if (isa<MulOp>(op))
    return x[0] * x[1];
  if (isa<DivOp>(op) && x[1].terms.size() == 1) {
    Polynomial::Powers inverse = x[1].terms.begin()->first;
    llvm::transform(inverse, inverse.begin(), std::negate<>());
    return x[0] * Polynomial().add(inverse, 1 / x[1].terms.begin()->second);
  }
  // A variance is bounded by 0 only against rounding.
  if (isa<ReluOp>(op) ||
      (isa<MaxOp>(op) && (x[0].terms.empty() || x[1].terms.empty()))) {
    Polynomial y = x[0].terms.empty() ? x.back() : x[0];
    if (y == Polynomial::of(kMeanSquare) ||
        y == Polynomial::of(kMeanSquare) - Polynomial::of(kMean, 2))
      return y;
  }
  auto sum = dyn_cast<ReduceOp>(op);
  if (!sum || sum.getKind() != ReduceKind::sum || sum.getAxes() != norm.axes ||
      sum.getX().getType() != norm.x.getType())
    return std::nullopt;
  double scale = sum.getScale().convertToDouble();
  for (int64_t axis : norm.axes)
    scale *= double(shapeOf(norm.x)[axis]);
  Polynomial mean;
  for (auto [own, factor] : x[0].terms) {
    Polynomial::Powers powers = own;
    if (powers[kGamma] != 0 || powers[kBeta] != 0 || powers[kX] < 0)
      return std::nullopt;
    if (int power = std::exchange(powers[kX], 0))
      ++powers[power == 1 ? kMean : kMeanSquare];
    mean.add(powers, factor * scale);
  }
  return mean;
}

NormMatcher::Formula NormMatcher::formulaOf(Value value, int depth) {
  if (auto found = formulas.find(value); found != formulas.end())
    return found->second;
  Operation *op = value.getDefiningOp();
  Operation *first = norm.x.getDefiningOp();
  if (!isa_and_nonnull<ReshapeOp, BroadcastOp, NegOp, AddOp, SubOp, MulOp,
                       DivOp, MaxOp, ReluOp, ReduceOp>(op) ||
      depth == 0 || (first && op->isBeforeInBlock(first)) ||
      !(isStatistic(value) ||
        (!isa<ReshapeOp>(op) &&
         broadcastShapes(shapeOf(value), shapeOf(norm.x)) ==
             llvm::to_vector(shapeOf(norm.x)))))
    return std::nullopt;
  SmallVector<Polynomial, 2> operands;
  for (OpOperand &operand : op->getOpOperands()) {
    Formula each = formulaOf(operand, depth - 1);
    if (!each)
      return formulas[value] = std::nullopt;
    operands.push_back(*each);
  }
  Formula result = combine(op, operands);
  return formulas[value] = result && result->isSmall() ? result : std::nullopt;
}

std::optional<NormFormula> NormMatcher::match(Operation *root, int power) {
  Value under = root->getOperand(0);
  Formula variance = findInput(under) ? formulaOf(under) : std::nullopt;
  if (!variance)
    return std::nullopt;
  norm.eps = variance->terms[{}];
  variance->terms.erase(Polynomial::Powers{});
  Polynomial square = Polynomial::of(kMeanSquare), centred = Polynomial::of(kX);
  norm.rms = *variance == square;
  if (!(norm.eps >= 0) ||
      !(norm.rms || *variance == square - Polynomial::of(kMean, 2)))
    return std::nullopt;
  if (!norm.rms)
    centred = centred - Polynomial::of(kMean);
  Polynomial plain = centred * Polynomial::of(kRoot, -1);

  // The last value that is a norm has taken in the most.
  std::optional<NormFormula> found;
  formulas[root->getResult(0)] = Polynomial::of(kRoot, power);
  SetVector<Operation *> users(root->user_begin(), root->user_end());
  for (size_t i = 0; i < std::min<size_t>(users.size(), kNormDepth); ++i) {
    Operation *op = users[i];
    Formula y =
        op->getNumResults() == 1 ? formulaOf(op->getResult(0)) : Formula();
    if (!y)
      continue;
    users.insert(op->user_begin(), op->user_end());
    for (bool scales : {false, true})
      for (bool shifts : {false, true})
        if (*y == plain * Polynomial::of(kGamma, scales) +
                      Polynomial::of(kBeta) * Polynomial::number(shifts)) {
          found = norm;
          found->y = op->getResult(0);
          found->gamma = scales ? norm.gamma : Value();
          found->beta = shifts ? norm.beta : Value();
        }
  }
  return found;
}

} // namespace

std::optional<NormFormula> findNorm(Operation *root, StaticValues &values,
                                    const DenseSet<Value> &data) {
  double power = isa<SqrtOp>(root) ? 0.5 : 0;
  if (auto pow = dyn_cast<PowOp>(root);
      pow && pow.getType() == pow.getA().getType())
    power = values.numberOf(pow.getB()).value_or(0);
  if (std::abs(power) != 0.5 || !data.contains(root->getOperand(0)))
    return std::nullopt;
  return NormMatcher(values, data).match(root, power > 0 ? 1 : -1);
}

} // namespace partita::simplify
