//===- PreferenceLoss.cpp - Direct preference optimization ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/PreferenceLoss.h"
#include "dialects/NN/IR/NNOps.h"
#include "passes/Train/EvalResults.h"
#include "runtime/text/EvalSums.h"
#include "runtime/text/PreferenceNames.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

/// partita-torch tokenize puts no more pairs into a row; see packed_rows.py.
static int64_t slotsOfRow(int64_t tokens) {
  constexpr int64_t kMostPairs = 64, kShortestPair = 4;
  return std::clamp<int64_t>(tokens / kShortestPair, 1, kMostPairs);
}

PreferenceLoss::PreferenceLoss(func::FuncOp function, Value tokenLosses,
                               double beta)
    : function(function), builder(function.front().getTerminator()),
      loc(tokenLosses.getLoc()),
      element(tensorType(tokenLosses).getElementType()) {
  RankedTensorType type = tensorType(tokenLosses);
  int64_t rows = type.getDimSize(0), tokens = type.getDimSize(1),
          slots = slotsOfRow(tokens);
  Value pairs =
      addArgument(dpo::kPairs, type.clone(builder.getI64Type()), 2 * slots + 1);
  Value reference =
      addArgument(dpo::kReference, type.clone({rows, slots}), /*limit=*/0);

  auto asColumn = [&](Value x) {
    return reshaped(builder, loc, x, {rows, tokens, 1});
  };
  Value numbers = asColumn(builder.create<CastOp>(loc, type, pairs));
  Value evens = builder.create<MulOp>(
      loc, builder.create<IotaOp>(loc, type.clone(ArrayRef(slots)), slots),
      constant(2));
  // Returns 1 at the tokens of each slot's chosen or rejected sample.
  auto maskOf = [&](double offset) -> Value {
    Value matches = builder.create<CompareOp>(
        loc, Predicate::eq, numbers,
        builder.create<AddOp>(loc, evens, constant(offset)));
    return builder.create<CastOp>(loc, tensorType(matches).clone(element),
                                  matches);
  };
  Value chosen = maskOf(1), rejected = maskOf(2);
  isUsed = builder.create<ReduceOp>(loc, ReduceKind::max, chosen,
                                    ArrayRef<int64_t>(1), 1.0);
  logRatios =
      sum(builder.create<MulOp>(loc, asColumn(tokenLosses),
                                builder.create<SubOp>(loc, rejected, chosen)),
          {1});
  margins = builder.create<MulOp>(
      loc, builder.create<SubOp>(loc, logRatios, reference), constant(beta));
  losses = builder.create<MulOp>(
      loc,
      builder.create<SoftplusOp>(loc,
                                 builder.create<NegOp>(loc, margins).getY()),
      isUsed);
}

Value PreferenceLoss::mean() {
  return builder.create<DivOp>(loc, sum(losses, {0, 1}), sum(isUsed, {0, 1}));
}

void PreferenceLoss::addEvalResults() {
  addResult(function, losses, "losses");
  addResult(function, isUsed, "weights");
  addResult(function, logRatios, dpo::kLogRatios);
  Value isRight = builder.create<CastOp>(
      loc, margins.getType(),
      builder.create<CompareOp>(loc, Predicate::gt, margins, constant(0)));
  for (auto [name, ofPairs] : {std::pair("reward_margin", margins),
                               std::pair("reward_accuracy", isRight)}) {
    addResult(function, sum(ofPairs, {1}), std::string(sums::kMetric) + name);
    addResult(function, sum(isUsed, {1}), std::string(sums::kDivisor) + name);
  }
}

Value PreferenceLoss::addArgument(StringRef name, RankedTensorType type,
                                  int64_t limit) {
  NamedAttrList attributes;
  attributes.set(kNameAttr, builder.getStringAttr(name));
  attributes.set(kBatchDimAttr, builder.getI64IntegerAttr(0));
  attributes.set(kLabelAttr, builder.getUnitAttr());
  if (limit > 0)
    attributes.set(kLimitAttr, builder.getI64IntegerAttr(limit));
  function.insertArgument(function.getNumArguments(), type,
                          attributes.getDictionary(builder.getContext()),
                          function.getLoc());
  return function.getArguments().back();
}

Value PreferenceLoss::constant(double value) {
  return scalarConstant(builder, loc, element, value);
}

Value PreferenceLoss::sum(Value x, ArrayRef<int64_t> axes) {
  return builder.create<ReduceOp>(loc, ReduceKind::sum, x, axes, 1.0);
}
