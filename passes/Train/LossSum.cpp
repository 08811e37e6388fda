//===- LossSum.cpp - A loss of several terms ------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/LossSum.h"
#include "passes/Train/EvalResults.h"
#include "passes/Train/LogScalars.h"
#include "passes/Train/Modes.h"
#include "runtime/io/Json.h"
#include "runtime/io/TrainingNotes.h"
#include <nlohmann/json.hpp>

using namespace mlir;
using namespace partita;
using namespace partita::nn;

LossSum::LossSum(ArrayRef<TermRule> rules, MutableArrayRef<OutputLoss> losses,
                 int64_t batch)
    : batch(batch) {
  llvm::StringMap<int> uses;
  for (const TermRule &rule : rules)
    ++uses[rule.tensor];
  for (auto [rule, loss] : llvm::zip_equal(rules, losses))
    terms.push_back({uses[rule.tensor] > 1
                         ? (rule.tensor + "." + rule.kind).str()
                         : rule.tensor.str(),
                     rule.weight, &loss});
  classifiers = llvm::count_if(losses, std::mem_fn(&OutputLoss::classifies));
}

LogicalResult LossSum::declare(func::FuncOp forward) const {
  if (batch < 1)
    return forward.emitError("the terms of --loss need inputs with a batch "
                             "dimension; mark it with N in --shape");
  Json weights, scored = Json::array();
  for (const Term &term : terms) {
    unsigned index = term.loss->getResultIndex();
    for (const Term &other : ArrayRef(terms.begin(), &term))
      if (other.loss->getResultIndex() == index && !other.loss->isOwn() &&
          !term.loss->isOwn() &&
          other.loss->hasClassLabels() != term.loss->hasClassLabels())
        return forward.emitError()
               << "the terms of '" << resultName(forward, index)
               << "' share their labels, which are class numbers for "
                  "cross_entropy only; write the other term as --loss "
                  "FILE.onnx";
    weights[term.metric()] = term.weight;
    if (term.weight == 0)
      continue;
    Json &described = scored.emplace_back(term.loss->describe(forward));
    described["metric"] = term.metric();
    if (term.loss->classifies())
      described["accuracy"] = accuracyOf(term);
  }
  addSetting(forward->getParentOfType<ModuleOp>(), kScoredOutputsSetting,
             dumpJson(scored));
  addSetting(forward->getParentOfType<ModuleOp>(), kTermWeightsSetting,
             dumpJson(weights));
  return success();
}

/// Returns the mean of `x` over the positions whose class labels are not
/// ignored, or by their `weights` if these are given. Without any it is 0.
static Value meanOverLabels(OpBuilder &builder, Location loc, Value x,
                            Value labels, Value weights) {
  if (!labels || isa<FloatType>(tensorType(labels).getElementType()))
    return meanFrom(builder, loc, x, 0);
  RankedTensorType type = tensorType(x);
  if (!weights) {
    Value counts = builder.create<CompareOp>(
        loc, Predicate::ge, labels,
        scalarConstant(builder, loc, builder.getI64Type(), 0));
    weights = builder.create<CastOp>(loc, type, counts);
  }
  SmallVector<int64_t> axes = llvm::to_vector(llvm::seq(type.getRank()));
  Value sum = builder.create<ReduceOp>(loc, ReduceKind::sum, x, axes, 1.0);
  Value count =
      builder.create<ReduceOp>(loc, ReduceKind::sum, weights, axes, 1.0);
  Value isEmpty = builder.create<CompareOp>(
      loc, Predicate::eq, count,
      scalarConstant(builder, loc, type.getElementType(), 0));
  Value one = scalarConstant(builder, loc, type.getElementType(), 1);
  return builder.create<DivOp>(
      loc, sum, builder.create<SelectOp>(loc, isEmpty, one, count));
}

void LossSum::finishStep(func::FuncOp step) const {
  OpBuilder builder(step.front().getTerminator());
  llvm::MapVector<StringRef, Value> logged;
  Value total;
  for (const Term &term : terms) {
    Location loc = NameLoc::get(builder.getStringAttr("loss/" + term.name));
    OutputLoss::Positions each = term.loss->buildLosses(step, loc);
    Value mean =
        meanOverLabels(builder, loc, each.losses, each.labels, each.weights);
    if (terms.size() > 1)
      logged[term.name] = mean;
    if (term.weight == 0)
      continue;
    if (term.weight != 1)
      mean = builder.create<MulOp>(
          loc, mean,
          scalarConstant(builder, loc, tensorType(mean).getElementType(),
                         term.weight));
    total = total ? builder.create<AddOp>(loc, total, mean) : mean;
  }
  // A file may have the parts of its loss as further outputs.
  SetVector<Value> parts = ancestorsOf(total);
  for (auto [i, result] : llvm::enumerate(resultsOf(step)))
    if (result != total && result.getType() == total.getType() &&
        parts.contains(result))
      logged.insert({resultName(step, i), result});
  for (auto [name, number] : logged)
    logNumber(step, kLossTermPrefix + name, number);
  keepNormsBeside(step, total);
  setResults(step, total, {"loss"});
}

void LossSum::finishEval(func::FuncOp eval) const {
  OpBuilder builder(eval.front().getTerminator());
  // A split that is meant for the layer of a term would not fit its sums.
  Location loc = builder.getUnknownLoc();
  SmallVector<OutputLoss::Positions> positions;
  for (const Term &term : terms)
    positions.push_back(term.loss->buildLosses(
        eval, NameLoc::get(builder.getStringAttr("loss/" + term.name))));
  SmallVector<Value> outputs(resultsOf(eval));
  setResults(eval, {}, {});
  bool isOfBatch = false;
  // Each term has its own divisor, so the runtime adds them up in the end.
  for (auto [term, each] : llvm::zip_equal(terms, positions)) {
    SampleTerms bySample = takeApartTerm(
        builder, loc,
        meanOverLabels(builder, loc, each.losses, each.labels, each.weights),
        batch);
    isOfBatch |= bySample.isOfBatch;
    if (eval.getNumResults() == 0)
      addResult(eval, bySample.values, "losses");
    addMetric(eval, term.metric(), bySample);
  }
  // Only the program knows whether a short batch makes this matter.
  if (isOfBatch)
    addSetting(eval->getParentOfType<ModuleOp>(), kLossOfBatchesSetting, "yes");
  for (auto [term, each] : llvm::zip_equal(terms, positions)) {
    if (!term.loss->classifies())
      continue;
    Value hits = term.loss->buildHits(builder, each.losses.getLoc(), each);
    addMetric(eval, accuracyOf(term),
              meanOverLabels(builder, loc, hits, each.labels, /*weights=*/{}),
              batch);
    if (classifiers == 1)
      countClasses(eval, each.logits, each.labels, term.loss->getClassAxis());
  }
  if (llvm::all_of(terms, [](const Term &term) { return term.loss->isOwn(); }))
    countClassesOfOwnLoss(eval, outputs);
}
