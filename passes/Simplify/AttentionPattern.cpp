//===- AttentionPattern.cpp - Attention as exporters write it -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// matmul, then scales and masks in any order, softmax, perhaps dropout, matmul.
//
//===----------------------------------------------------------------------===//

#include "passes/Simplify/LayerPatterns.h"
#include "passes/Simplify/Rewrites.h"
#include <cmath>

using namespace mlir;
using namespace partita::nn;

namespace partita::simplify {
namespace {

constexpr double kMinusInfinity = -std::numeric_limits<double>::infinity();
/// The highest number that models mask with; its exponential is 0 in f32.
constexpr double kHighestFill = -1e4;

/// Something that is added to the scores: `value`, or with a `fill` that number
/// where the boolean `value` is `hiddenAt`.
struct MaskTerm {
  Value value;
  std::optional<double> fill = std::nullopt;
  bool hiddenAt = false;
  /// The fill stands in place of the scores, which then have no gradient.
  bool replaces = false;
};

/// A mask that shows each query only the keys on one side of a position.
struct KeyBound {
  /// The positions are integers that do not change along the keys.
  Value position;
  bool isLower;
  /// Whether the key at the position is hidden too.
  bool isStrict;
};

/// Margins are f32, which holds all whole numbers up to this one.
constexpr int64_t kMostMarginKeys = 1 << 24;

Value withoutBroadcast(Value value) {
  while (auto broadcast = value.getDefiningOp<BroadcastOp>())
    value = broadcast.getX();
  return value;
}

/// The heads of keys or values [b, h, s, d] that were repeated for groups of
/// queries; null if they were not.
Value repeatedHeads(Value value) {
  auto merge = value.getDefiningOp<ReshapeOp>();
  auto repeat = merge ? merge.getX().getDefiningOp<BroadcastOp>() : nullptr;
  if (!repeat || shapeOf(repeat.getX()).size() != 5)
    return {};
  ArrayRef<int64_t> to = shapeOf(value), from = shapeOf(repeat.getX());
  bool isRepeat = from[0] == to[0] && from[2] == 1 &&
                  from[1] == shapeOf(repeat.getY())[1] &&
                  from.take_back(2) == to.take_back(2);
  return isRepeat ? repeat.getX() : Value();
}

class AttentionPattern {
public:
  AttentionPattern(SoftmaxOp softmax, StaticValues &values)
      : softmax(softmax), values(values), shape(shapeOf(softmax.getY())) {}

  /// Whether the softmax is that of a matmul of two activations.
  bool matchScores() {
    if (shape.size() < 3 || softmax.getAxis() + 1 != shape.size() ||
        llvm::is_contained(shape, 0))
      return false;
    Value scores = softmax.getX();
    while (scores && !(product = scores.getDefiningOp<MatmulOp>())) {
      isShared |= !scores.hasOneUse();
      scores = peel(scores);
    }
    isShared |= scores && !scores.hasOneUse();
    return product && shapeOf(product.getB()).size() > 2;
  }

  /// Returns why the rest does not fit, or "".
  StringRef matchRest(const BatchFactors &batches) {
    Value weights = softmax.getY();
    if ((dropout = soleUser<DropoutOp>(weights)))
      weights = dropout.getY();
    last = soleUser<MatmulOp>(weights);
    if (isShared || !weights.hasOneUse())
      return "its scores or probabilities are used elsewhere too";
    if (isAltered)
      return "its scores are changed by more than a scale and masks";
    if (!last || last.getA() != weights || last.getTransposeA() ||
        last.getBias() || !last.getAlpha().isExactlyValue(1) ||
        product.getTransposeA() || product.getBias())
      return "its probabilities are not multiplied with the values directly";
    if (shape.size() > 4 || !hasHeads(product.getA(), /*mayBeShared=*/false) ||
        !hasHeads(product.getB()) || !hasHeads(last.getB()) ||
        shapeOf(product.getB()).drop_back(2) !=
            shapeOf(last.getB()).drop_back(2))
      return "its tensors are not f32 [batch, heads, sequence, size]";
    std::optional<Factor> batch = batches.of(softmax.getY());
    if (dropout && (!batch || batch->dim != 0 || batch->outer != 1))
      return "it has dropout, and the batch is not its first dimension";
    if (llvm::any_of(terms, [&](const MaskTerm &term) {
          return values.isTrained(term.value);
        }))
      return "a trained bias is added to its scores";
    simplifyMask();
    findBounds();
    if ((terms.size() > 1 || causal) && llvm::any_of(terms, hidesGradient))
      return "it replaces scores by a finite number, beside another mask";
    return "";
  }

  Operation *rewrite() {
    OpBuilder builder(last);
    Location loc = last.getLoc();
    auto operand = [&](Value value, bool isTransposed) {
      value = inHeads(builder, value);
      return isTransposed ? transposed(builder, loc, value, {0, 1, 3, 2})
                          : value;
    };
    scale *= product.getAlpha().convertToDouble();
    Value q = operand(withoutScale(product.getA()), false);
    Value k = withoutScale(
        operand(withoutScale(product.getB()), !product.getTransposeB()));
    Value v = operand(last.getB(), last.getTransposeB());
    Value keys = repeatedHeads(k), rows = repeatedHeads(v);
    if (keys && rows && shapeOf(keys)[1] == shapeOf(rows)[1]) {
      k = reshaped(builder, loc, keys, withoutAxes(shapeOf(keys), 2));
      v = reshaped(builder, loc, rows, withoutAxes(shapeOf(rows), 2));
    }
    Value mask = bounds.empty() ? buildMask(builder, q) : buildMargins(builder);
    auto shaped = [&](int64_t size) {
      SmallVector<int64_t> result(shapeOf(q));
      result.back() = size;
      return result;
    };
    RankedTensorType type = tensorType(q);
    auto attention = builder.create<AttentionOp>(
        loc, type.clone(shaped(shapeOf(v).back())), type.clone(shaped(2)), q, k,
        v, mask, builder.getF64FloatAttr(scale),
        causal ? builder.getI64IntegerAttr(*causal) : nullptr,
        builder.getDenseI64ArrayAttr(shaped(shape.back())), nullptr, nullptr,
        nullptr, nullptr, nullptr, nullptr, nullptr);
    if (dropout && !dropout.getRatio().isZero()) {
      attention.setRatioAttr(dropout.getRatioAttr());
      attention.setStreamAttr(dropout.getStreamAttr());
    }
    last.replaceAllUsesWith(
        reshaped(builder, loc, attention.getY(), shapeOf(last.getY())));
    return attention;
  }

private:
  bool hasHeads(Value value, bool mayBeShared = true) const {
    ArrayRef<int64_t> own = shapeOf(value);
    return tensorType(value).getElementType().isF32() &&
           !llvm::is_contained(own, 0) && own.size() == shape.size() &&
           own[0] == shape[0] &&
           (own.size() == 3 || own[1] == shape[1] || mayBeShared);
  }

  /// Scores of rank 3 have one head.
  Value inHeads(OpBuilder &builder, Value value) {
    value = withRank(builder, value.getLoc(), value, shape.size());
    SmallVector<int64_t> heads(shapeOf(value));
    if (heads.size() == 3)
      heads.insert(heads.begin() + 1, 1);
    return reshaped(builder, value.getLoc(), value, heads);
  }

  /// Whether point-wise operations lead from a matmul to `value`.
  bool isScores(Value value, int depth = 8) const {
    Operation *op = value.getDefiningOp();
    if (!op || shapeOf(value) != shape || depth == 0)
      return false;
    return isa<MatmulOp>(op) ||
           (isa<PointwiseOpInterface>(op) &&
            llvm::any_of(op->getOperands(), [&](Value each) {
              return isScores(each, depth - 1);
            }));
  }

  /// The operand of a multiplication or division by a number, which goes into
  /// the scale; otherwise `value`.
  Value withoutScale(Value value) {
    Operation *op = value.getDefiningOp();
    if (!isa_and_nonnull<MulOp, DivOp>(op))
      return value;
    for (unsigned i = isa<DivOp>(op) ? 1 : 0; i < 2; ++i)
      if (std::optional<double> number = values.numberOf(op->getOperand(i));
          number && std::isnormal(*number) &&
          op->getOperand(1 - i).getType() == value.getType()) {
        scale *= isa<DivOp>(op) ? 1 / *number : *number;
        return withoutScale(op->getOperand(1 - i));
      }
    return value;
  }

  /// Notes what was done to the scores last, and returns what they were before.
  Value peel(Value scores) {
    if (!isScores(scores))
      return {};
    Operation *op = scores.getDefiningOp();
    Value before = *llvm::find_if(op->getOperands(),
                                  [&](Value each) { return isScores(each); });
    auto select = dyn_cast<SelectOp>(op);
    double fill = 0;
    if (select)
      fill = values
                 .numberOf(withoutBroadcast(
                     before == select.getA() ? select.getB() : select.getA()))
                 .value_or(0);
    // A mask inside a scale would have to be scaled.
    if (isa<AddOp>(op) && scale == 1)
      terms.push_back({otherOperand(op, before)});
    else if (fill <= kHighestFill && scale == 1)
      terms.push_back({select.getCondition(), fill, before == select.getB(),
                       /*replaces=*/true});
    else if (Value unscaled = withoutScale(scores); unscaled != scores)
      return unscaled;
    else
      isAltered = true;
    return before;
  }

  static bool hidesGradient(const MaskTerm &term) {
    return term.replaces && term.fill != kMinusInfinity;
  }

  /// Adds `term` as several, if it hides a key where any of them does.
  void addConjuncts(MaskTerm term) {
    term.value = withoutBroadcast(term.value);
    Operation *op = term.value.getDefiningOp();
    auto select = dyn_cast_or_null<SelectOp>(op);
    auto numberOf = [&](Value x) {
      return values.numberOf(withoutBroadcast(x));
    };
    if (select && !term.fill && numberOf(select.getA()) == 0.0 &&
        numberOf(select.getB()) == kMinusInfinity)
      return addConjuncts({select.getCondition(), kMinusInfinity});
    bool isAnd = select && select.getB() == select.getCondition();
    if (!isAnd || term.fill != kMinusInfinity || term.hiddenAt)
      return terms.push_back(term);
    for (Value each : op->getOperands().take_front(2))
      addConjuncts({each, kMinusInfinity});
  }

  /// What `term` adds, where that is known.
  std::optional<Triangle> triangleOf(const MaskTerm &term) {
    std::optional<Triangle> found =
        values.triangleOf(term.value, shape[shape.size() - 2], shape.back());
    if (found && term.fill)
      for (double *side : {&found->value, &found->beyond})
        *side = (*side != 0) == term.hiddenAt ? *term.fill : 0;
    return found;
  }

  /// Drops the terms that add zeros, and makes a flag of causal ones.
  void simplifyMask() {
    for (const MaskTerm &term : std::exchange(terms, {}))
      addConjuncts(term);
    llvm::erase_if(terms, [&](const MaskTerm &term) {
      std::optional<Triangle> added = triangleOf(term);
      return added && added->value == 0 && !added->diagonal;
    });
    // Where other terms hide the rest of a row, a finite fill would count.
    bool isAlone = terms.size() == 1;
    llvm::erase_if(terms, [&](const MaskTerm &term) {
      std::optional<Triangle> added = triangleOf(term);
      if (!added || added->value != 0 || *added->diagonal < 0 ||
          !(added->beyond <= (isAlone ? kHighestFill : kMinusInfinity)))
        return false;
      causal = std::min(*added->diagonal, causal.value_or(INT64_MAX));
      return true;
    });
  }

  /// A mask that all layers share is named after its source, not after a layer.
  Location placeOfMask(Value source) {
    return isa<NameLoc, FusedLoc>(source.getLoc()) && source.getDefiningOp()
               ? source.getLoc()
               : last.getLoc();
  }

  /// The size of `value` along a dimension of the scores, counted from the
  /// last.
  static int64_t sizeFromBack(Value value, size_t dim) {
    ArrayRef<int64_t> own = shapeOf(value);
    return dim < own.size() ? own[own.size() - 1 - dim] : 1;
  }

  /// Recognizes `key >= first` and its like, where `key` numbers the keys.
  std::optional<KeyBound> boundOf(const MaskTerm &term) const {
    auto compare = term.value.getDefiningOp<CompareOp>();
    if (!compare || term.fill != kMinusInfinity ||
        !isa<IntegerType>(tensorType(compare.getA()).getElementType()))
      return std::nullopt;
    Predicate predicate = compare.getPredicate();
    if (predicate == Predicate::eq || predicate == Predicate::ne)
      return std::nullopt;
    bool isGreater = predicate == Predicate::gt || predicate == Predicate::ge;
    bool isStrict = predicate == Predicate::gt || predicate == Predicate::lt;
    for (unsigned i = 0; i < 2; ++i) {
      Value position = withoutBroadcast(compare->getOperand(1 - i));
      if (sizeFromBack(position, 0) == 1 &&
          (shape.size() == 3 || sizeFromBack(position, 2) == 1) &&
          values.countsColumns(compare->getOperand(i), shape[shape.size() - 2],
                               shape.back()))
        return KeyBound{position, (isGreater == (i == 0)) != term.hiddenAt,
                        isStrict != term.hiddenAt};
    }
    return std::nullopt;
  }

  /// Replaces the terms by bounds if all of them are such. A mask that is the
  /// same for all queries is a mere vector, and stays one.
  void findBounds() {
    SmallVector<KeyBound> found;
    bool dependsOnQuery = false;
    for (const MaskTerm &term : terms) {
      std::optional<KeyBound> bound = boundOf(term);
      if (!bound)
        return;
      found.push_back(*bound);
      dependsOnQuery |= sizeFromBack(bound->position, 1) > 1;
    }
    if (!dependsOnQuery || shape.back() > kMostMarginKeys)
      return;
    bounds = found;
    terms.clear();
  }

  /// Returns how many keys the bounds hide from each query at the front and at
  /// the back, as [batch or 1, queries, 2].
  Value buildMargins(OpBuilder &builder) {
    Location loc = placeOfMask(bounds.front().position);
    Type f32 = builder.getF32Type();
    auto number = [&](int64_t x) {
      return scalarConstant(builder, loc, f32, double(x));
    };
    SmallVector<Value, 2> margins(2, number(0));
    SmallVector<int64_t> column = {1, shape[shape.size() - 2], 1};
    for (const KeyBound &bound : bounds) {
      int64_t batch = sizeFromBack(bound.position, shape.size() - 1);
      column[0] = std::max(column[0], batch);
      Value at = reshaped(builder, loc, bound.position,
                          {batch, sizeFromBack(bound.position, 1), 1});
      at = builder.create<CastOp>(loc, tensorType(at).clone(f32), at);
      int64_t strict = bound.isStrict ? 1 : 0;
      if (!bound.isLower)
        at = builder.create<SubOp>(loc, number(shape.back() - 1 + strict), at);
      else if (bound.isStrict)
        at = builder.create<AddOp>(loc, at, number(strict));
      Value &margin = margins[bound.isLower ? 0 : 1];
      margin = builder.create<MaxOp>(loc, margin, at);
    }
    for (Value &margin : margins)
      if (shapeOf(margin) != ArrayRef(column))
        margin = builder.create<BroadcastOp>(
            loc, RankedTensorType::get(column, f32), margin);
    return builder.create<ConcatOp>(loc, margins, 2);
  }

  /// The sum of the terms; null for none.
  Value buildMask(OpBuilder &builder, Value &q) {
    Value sum;
    for (const MaskTerm &term : terms) {
      Location loc = placeOfMask(term.value);
      auto number = [&](double x) {
        return scalarConstant(builder, loc, builder.getF32Type(), x);
      };
      Value added = inHeads(builder, term.value);
      if (term.fill) {
        Value zero = number(0), fill = number(*term.fill);
        added =
            builder.create<SelectOp>(loc, added, term.hiddenAt ? fill : zero,
                                     term.hiddenAt ? zero : fill);
      }
      if (hidesGradient(term)) {
        // A query without keys attends to all alike, whatever it is.
        Value best = builder.create<ReduceOp>(loc, ReduceKind::max, added, 3);
        SmallVector<int64_t> rows(shapeOf(added));
        rows.back() = 1;
        best = reshaped(builder, loc, best, rows);
        Value zero = number(0);
        Value hasKeys =
            builder.create<CompareOp>(loc, Predicate::eq, best, zero);
        q = builder.create<SelectOp>(last.getLoc(), hasKeys, q, zero);
      }
      sum = sum ? builder.create<AddOp>(loc, sum, added) : added;
    }
    return sum;
  }

  SoftmaxOp softmax;
  StaticValues &values;
  /// Of the scores.
  ArrayRef<int64_t> shape;
  MatmulOp product, last;
  DropoutOp dropout;
  double scale = 1;
  SmallVector<MaskTerm> terms;
  SmallVector<KeyBound> bounds;
  std::optional<int64_t> causal;
  bool isShared = false, isAltered = false;
};

} // namespace

Fusion fuseAttention(SoftmaxOp softmax, StaticValues &values,
                     const BatchFactors &batches) {
  AttentionPattern pattern(softmax, values);
  if (!pattern.matchScores())
    return {};
  if (StringRef obstacle = pattern.matchRest(batches); !obstacle.empty())
    return {nullptr, obstacle};
  return {pattern.rewrite()};
}

} // namespace partita::simplify
