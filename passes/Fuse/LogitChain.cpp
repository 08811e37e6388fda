//===- LogitChain.cpp - Scales and soft caps of logits --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Fuse/LogitChain.h"
#include "dialects/NN/IR/Logits.h"
#include "passes/Fuse/Neighbours.h"
#include "passes/Simplify/Rewrites.h"
#include "llvm/ADT/MapVector.h"

#include <cmath>
#include <set>

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace {

/// A coefficient times a product of symbols.
struct Monomial {
  /// These are the matmul's result, the tanh, 1 - tanh^2, the gradient of the
  /// logits, the loss scale and the weights of the rows.
  enum Symbol { z, tanh, slope, dlogits, factor, rowWeights };

  std::multiset<Symbol> symbols;
  double coefficient = 1;

  bool is(const Monomial &other) const {
    return symbols == other.symbols &&
           std::abs(coefficient - other.coefficient) <=
               1e-9 * std::abs(coefficient);
  }
};

class ChainEvaluator {
public:
  ChainEvaluator(MatmulOp linear, CrossEntropyOp loss) : loss(loss) {
    chain.linear = linear;
    known[linear] = {{Monomial::z}};
    for (Operation *op = linear->getNextNode(); op; op = op->getNextNode())
      if (op->getNumResults() == 1 &&
          llvm::any_of(op->getOperands(),
                       [&](Value x) { return known.contains(x); }))
        if (std::optional<Monomial> result = evaluate(op))
          known[op->getResult(0)] = *result;
  }

  std::optional<LogitChain> finish() {
    Monomial logits = known.lookup(loss.getLogits());
    if (!chain.grad || !logits.is({{inner ? Monomial::tanh : Monomial::z},
                                   logits.coefficient}))
      return std::nullopt;
    chain.scale = logits.coefficient * inner.value_or(1);
    chain.softcap = inner ? std::abs(logits.coefficient) : 0;
    if (!std::isnormal(float(chain.scale)) ||
        !std::isnormal(float(logits.coefficient)))
      return std::nullopt;
    Monomial gradient{{Monomial::dlogits}, chain.scale};
    if (inner)
      gradient.symbols.insert(Monomial::slope);
    if (chain.factor)
      gradient.symbols.insert(Monomial::factor);
    if (chain.rowWeights)
      gradient.symbols.insert(Monomial::rowWeights);
    for (auto &[value, monomial] : known)
      for (OpOperand &use : value.getUses()) {
        Operation *user = use.getOwner();
        if (user == loss ||
            (user->getNumResults() == 1 && known.contains(user->getResult(0))))
          continue;
        if (!monomial.is(gradient))
          return std::nullopt;
        chain.gradientUses.push_back(&use);
      }
    return chain;
  }

private:
  std::optional<Monomial> evaluate(Operation *op) {
    Value y = op->getResult(0);
    if (!isa<ReshapeOp, CastOp, TanhOp, CrossEntropyGradOp, MulOp, DivOp,
             SubOp>(op) ||
        !isa<FloatType>(tensorType(y).getElementType()) ||
        tensorType(y).getNumElements() !=
            chain.linear.getType().getNumElements())
      return std::nullopt;
    std::optional<Monomial> a = monomialOf(op->getOperand(0));
    if (!a || isa<ReshapeOp, CastOp>(op))
      return a;
    if (isa<TanhOp>(op)) {
      if (!a->is({{Monomial::z}, inner.value_or(a->coefficient)}))
        return std::nullopt;
      inner = a->coefficient;
      return Monomial{{Monomial::tanh}};
    }
    if (auto grad = dyn_cast<CrossEntropyGradOp>(op)) {
      if (chain.grad || grad->getOperands() != loss->getOperands() ||
          grad.getReweighted() != loss.getReweighted())
        return std::nullopt;
      chain.grad = grad;
      return Monomial{{Monomial::dlogits}};
    }
    std::optional<Monomial> b = monomialOf(op->getOperand(1));
    return b ? combine(op, *a, *b) : std::nullopt;
  }

  static std::optional<Monomial> combine(Operation *op, Monomial a,
                                         Monomial b) {
    if (isa<MulOp>(op)) {
      a.symbols.merge(b.symbols);
      return Monomial{a.symbols, a.coefficient * b.coefficient};
    }
    if (isa<DivOp>(op) && b.symbols.empty())
      return Monomial{a.symbols, a.coefficient / b.coefficient};
    if (isa<SubOp>(op) && a.is({}) && b.is({{Monomial::tanh, Monomial::tanh}}))
      return Monomial{{Monomial::slope}};
    return std::nullopt;
  }

  /// True if `value` has a number for each row of logits, and is no scalar.
  bool isColumn(Value value) {
    RankedTensorType type = tensorType(value);
    return !shapeOf(simplify::withoutReshapes(value)).empty() &&
           type.getRank() > 1 && type.getShape().back() == 1 &&
           type.getElementType().isF32() &&
           type.getNumElements() == loss.getType().getNumElements();
  }

  std::optional<Monomial> monomialOf(Value value) {
    if (known.contains(value))
      return known[value];
    // The gradient of a mean over several dimensions has reshaped its scalar.
    Value scalar = simplify::withoutReshapes(value);
    if (std::optional<double> number = splatValue(scalar))
      return Monomial{{}, *number};
    if (!chain.rowWeights && isColumn(value)) {
      chain.rowWeights = value;
      return Monomial{{Monomial::rowWeights}};
    }
    if (chain.factor || !shapeOf(scalar).empty() ||
        !(isReadyAt(scalar, loss) || scalar.getDefiningOp<ReadOp>()))
      return std::nullopt;
    chain.factor = scalar;
    return Monomial{{Monomial::factor}};
  }

  CrossEntropyOp loss;
  LogitChain chain;
  llvm::MapVector<Value, Monomial> known;
  /// The factor of z inside the tanh, if there is one.
  std::optional<double> inner;
};

} // namespace

std::optional<LogitChain> LogitChain::of(CrossEntropyOp loss) {
  auto linear = beforeScalesAndCaps(loss.getLogits()).getDefiningOp<MatmulOp>();
  return linear ? ChainEvaluator(linear, loss).finish() : std::nullopt;
}
