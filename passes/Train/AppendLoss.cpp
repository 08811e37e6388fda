//===- AppendLoss.cpp - Step, evaluation and prediction -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Makes @step, @eval and @predict of @forward and appends the loss.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/Partita/Losses.h"
#include "mlir/Analysis/SliceAnalysis.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/Assumptions.h"
#include "passes/Train/EvalResults.h"
#include "passes/Train/LossSum.h"
#include "passes/Train/Modes.h"
#include "passes/Train/Passes.h"
#include "passes/Train/PreferenceLoss.h"
#include "passes/Train/RuleText.h"
#include "runtime/io/TrainingNotes.h"
#include "runtime/text/EvalSums.h"
#include "llvm/ADT/BitVector.h"

#include <nlohmann/json.hpp>
#include <optional>

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_APPENDLOSS
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

class LossAppender {
public:
  LossAppender(ModuleOp module, const AppendLossOptions &options)
      : module(module), options(options),
        loss(options.terms.empty() ? options.loss : StringRef(kSumOfTerms)) {}

  LogicalResult run(func::FuncOp forward) {
    batch = batchOf(forward);
    if (failed(options.terms.empty() ? chooseLoss(forward)
                                     : chooseTerms(forward)))
      return failure();
    OpBuilder builder(forward);
    finishStep(clone(builder, forward, "step"));
    buildEval(clone(builder, forward, "eval"));
    finishPredict(clone(builder, forward, "predict"));
    forward.erase();
    module->setAttr(kLossAttr, builder.getStringAttr(loss));
    return success();
  }

private:
  ModuleOp module;
  const AppendLossOptions &options;
  StringRef loss;
  /// This has one loss, unless `sum` is set.
  std::vector<OutputLoss> outputLosses;
  std::optional<LossSum> sum;
  /// Whether @eval could not take the model's own loss apart into samples.
  bool evaluatesBatches = false;
  /// Samples in the batch; none where no argument has a batch dimension.
  std::optional<int64_t> batch;

  OutputLoss &only() { return outputLosses.front(); }
  bool feedsLoss(unsigned result) const {
    return llvm::any_of(outputLosses, [&](const OutputLoss &each) {
      return each.getResultIndex() == result;
    });
  }

  static func::FuncOp clone(OpBuilder &builder, func::FuncOp forward,
                            StringRef name) {
    auto copy = cast<func::FuncOp>(builder.clone(*forward));
    copy.setName(name);
    bool isStep = name == "step";
    specializeForMode(copy, /*training=*/isStep, /*hasGradients=*/isStep);
    return copy;
  }

  /// Whether a result's first dimension counts the samples, as far as its
  /// size tells: programs write such results and no others.
  bool hasSamples(Type type) const {
    auto tensor = cast<RankedTensorType>(type);
    return !batch || (tensor.getRank() > 0 && tensor.getDimSize(0) == *batch);
  }

  LogicalResult chooseLoss(func::FuncOp forward) {
    if (!isLossName(loss))
      return forward.emitError()
             << "unknown loss '" << loss << "'; use " << kLossNames;
    StringRef named = loss;
    if (failed(
            addLoss(forward, loss,
                    named.consume_front("output:") ? named : options.output)))
      return failure();
    // Before its first step, DPO has the loss log 2 for any model.
    if (!only().comparesPairs() && reachesWeight(only().chosenResult(forward)))
      addSetting(module, kScoredOutputsSetting,
                 dumpJson(Json::array({only().describe(forward)})));
    return success();
  }

  LogicalResult chooseTerms(func::FuncOp forward) {
    if (std::string fault = checkTerms(options.terms); !fault.empty())
      return forward.emitError(fault);
    SmallVector<TermRule> rules = parseTerms(options.terms);
    for (const TermRule &rule : rules)
      if (failed(addLoss(forward, rule.kind, rule.tensor)))
        return failure();
    return sum.emplace(rules, outputLosses, batch.value_or(0)).declare(forward);
  }

  LogicalResult addLoss(func::FuncOp forward, StringRef kind,
                        StringRef wanted) {
    FailureOr<unsigned> index = chooseResult(forward, wanted);
    if (failed(index))
      return failure();
    OutputLoss &added =
        outputLosses.emplace_back(module, options, kind, *index);
    Value result = added.chosenResult(forward);
    StringRef name = resultName(forward, *index);
    bool isTerm = loss == kSumOfTerms;
    // A loss of the whole batch must be the model's own: labels belong to
    // samples.
    if (!added.isOwn() && !hasSamples(result.getType()))
      return forward.emitError()
             << kind << " compares labels of " << *batch
             << " samples with output '" << name << "', whose type "
             << result.getType() << " does not begin with them; "
             << adviseOnRows(forward, result, isTerm);
    // The gradients report a model that has no weights at all.
    if (std::optional<unsigned> other = firstResultWithWeights(forward);
        (other || isTerm) && !reachesWeight(result)) {
      InFlightDiagnostic error =
          forward.emitError()
          << "'" << name
          << "' does not depend on any parameter, so its loss trains nothing; ";
      if (isTerm || added.isOwn())
        return error << "take --loss of a tensor that a layer computes";
      return error << "use --output '" << resultName(forward, *other) << "'";
    }
    return added.prepare(forward);
  }

  /// Says what to do about a `result` that has no row for each sample.
  std::string adviseOnRows(func::FuncOp forward, Value result,
                           bool isTerm) const {
    if (isTerm && tensorType(result).getNumElements() == 1)
      return "a tensor that is a loss already takes --loss TENSOR=mean";
    if (tensorType(result).getNumElements() == 1)
      return "choose another output by --output, or take an output as the "
             "loss by --loss output:NAME";
    std::string advice = "if the inputs have no batch, or another one, mark it "
                         "with N in --shape";
    if (!isTerm && llvm::any_of(forward.getResultTypes(),
                                [&](Type type) { return hasSamples(type); }))
      advice += ", or else choose another output by --output";
    return advice;
  }

  /// Finds the result of this name, or else the first of floating-point type.
  static FailureOr<unsigned> chooseResult(func::FuncOp forward,
                                          StringRef wanted) {
    std::string names;
    for (unsigned i = 0, e = forward.getNumResults(); i < e; ++i) {
      StringRef name = resultName(forward, i);
      names += (i ? ", '" : "'") + name.str() + "'";
      auto type = dyn_cast<RankedTensorType>(forward.getResultTypes()[i]);
      bool isFloat = type && isa<FloatType>(type.getElementType());
      if (wanted.empty() ? isFloat : name == wanted) {
        if (!isFloat)
          return forward.emitError()
                 << "the loss needs a floating-point output, but '" << name
                 << "' has type " << forward.getResultTypes()[i];
        return i;
      }
    }
    if (wanted.empty())
      return forward.emitError()
             << "the model has no floating-point output to take a loss of";
    return forward.emitError() << "the model has no output '" << wanted
                               << "'; its outputs are " << names;
  }

  void finishStep(func::FuncOp step) {
    if (sum)
      return sum->finishStep(step);
    keepNormsBeside(step, only().chosenResult(step));
    OpBuilder builder(step.front().getTerminator());
    Location loc = NameLoc::get(builder.getStringAttr("loss"));
    Value losses = only().buildLosses(step, loc).losses;
    setResults(step,
               only().comparesPairs()
                   ? PreferenceLoss(step, losses, options.dpoBeta).mean()
                   : meanFrom(builder, loc, losses, 0),
               {"loss"});
  }

  void finishEval(func::FuncOp eval) {
    OpBuilder builder(eval.front().getTerminator());
    Location loc = NameLoc::get(builder.getStringAttr("loss"));
    int64_t axis = only().getClassAxis();
    OutputLoss::Positions positions = only().buildLosses(eval, loc);
    if (only().comparesPairs()) {
      setResults(eval, {}, {});
      return PreferenceLoss(eval, positions.losses, options.dpoBeta)
          .addEvalResults();
    }
    // One number per sample: the mean over what belongs to it.
    if (!positions.logits)
      return setResults(eval, meanFrom(builder, loc, positions.losses, 1),
                        {"losses"});
    setResults(eval,
               {positions.losses, only().buildHits(builder, loc, positions)},
               {"losses", "hits"});
    if (only().hasClassLabels())
      addResult(eval,
                builder.create<LabelRankOp>(loc, positions.logits,
                                            positions.labels, axis),
                "label_ranks");
    if (positions.crossEntropy)
      addResult(eval, positions.crossEntropy, "cross_entropy");
    if (positions.weights)
      addResult(eval, positions.weights, "weights");
    if (loss != "causal_lm")
      countClasses(eval, positions.logits, positions.labels, axis);
  }

  /// Adds what top-k accuracy and perplexity need, where the model's own loss
  /// has one cross-entropy whose positions are ordered by sample.
  void measureOwnLoss(func::FuncOp eval) {
    Operation *exit = eval.front().getTerminator();
    SetVector<Operation *> ofLoss;
    getBackwardSlice(exit, &ofLoss);
    auto all = llvm::make_filter_range(ofLoss, llvm::IsaPred<CrossEntropyOp>);
    if (!llvm::hasSingleElement(all))
      return;
    auto own = cast<CrossEntropyOp>(*all.begin());
    std::optional<Factor> samples = BatchFactors(eval).of(own);
    int64_t positions = tensorType(own).getNumElements() / *batch;
    if (!samples || samples->dim != 0 || samples->outer != 1 ||
        samples->size != *batch || positions == 0)
      return;
    OpBuilder builder(exit);
    // No layer: a split that is meant for the loss does not fit these shapes.
    Location loc = builder.getUnknownLoc();
    // All results have one shape. Repeating a sample's terms keeps their mean,
    // but those of a quotient must keep their sums.
    SmallVector<int64_t> shape = {*batch, positions};
    for (OpOperand &result : exit->getOpOperands()) {
      Value column = reshaped(builder, loc, result.get(), {*batch, 1});
      if (positions > 1 && findResult(eval, "weights"))
        column = builder.create<MulOp>(
            loc, column,
            scalarConstant(builder, loc, tensorType(column).getElementType(),
                           1 / double(positions)));
      result.set(builder.create<BroadcastOp>(
          loc, tensorType(column).clone(shape), column));
    }
    eval.setType(builder.getFunctionType(eval.getArgumentTypes(),
                                         exit->getOperandTypes()));
    Value ranks = builder.create<LabelRankOp>(own.getLoc(), own.getLogits(),
                                              own.getLabels(), own.getAxis());
    addResult(eval, reshaped(builder, loc, ranks, shape), "label_ranks");
    addResult(eval, reshaped(builder, loc, own, shape), "cross_entropy");
  }

  /// Evaluates a loss that the model reduces over the batch.
  void finishBatchEval(func::FuncOp eval) {
    OpBuilder builder(eval.front().getTerminator());
    const Location loc = NameLoc::get(builder.getStringAttr("loss"));
    const Value number = only().chosenResult(eval);
    SampleTerms terms = takeApartBySample(builder, loc, number, *batch);
    // A sum of several means needs no entry for a short batch either.
    if (terms.isOfBatch)
      terms = takeApartTerm(builder, loc, number, *batch);
    evaluatesBatches = terms.isOfBatch;
    setResults(eval, terms.values, {"losses"});
    if (terms.divisors)
      addResult(eval, terms.divisors, "weights");
  }

  /// Returns true if a result beside the loss is one number for the batch.
  bool isMetric(func::FuncOp function, unsigned i) const {
    auto type = cast<RankedTensorType>(function.getResultTypes()[i]);
    return !feedsLoss(i) && !hasSamples(type) && *batch > 0 &&
           type.getNumElements() == 1;
  }

  /// Returns the metrics with their names. A metric must not make the data need
  /// another input, as the unused loss of a model would with its labels.
  SmallVector<std::pair<StringRef, Value>> metricsOf(func::FuncOp eval) const {
    ValueRange outputs = eval.front().getTerminator()->getOperands();
    SetVector<Value> needed;
    for (auto [i, output] : llvm::enumerate(outputs))
      if (!isMetric(eval, i))
        needed.set_union(argumentsBehind(output));
    SmallVector<std::pair<StringRef, Value>> metrics;
    for (auto [i, output] : llvm::enumerate(outputs)) {
      if (!isMetric(eval, i))
        continue;
      SetVector<Value> further = argumentsBehind(output);
      further.set_subtract(needed);
      if (further.empty())
        metrics.emplace_back(resultName(eval, i), output);
      else
        (emitRemark(eval.getLoc()) << "output '" << resultName(eval, i)
                                   << "' is left out of the evaluation")
                .attachNote()
            << "it needs the input '"
            << nameOfInput(cast<BlockArgument>(further.front()))
            << "', which neither the loss nor a prediction reads";
    }
    return metrics;
  }

  void buildEval(func::FuncOp eval) {
    SmallVector<Value> outputs(resultsOf(eval));
    SmallVector<std::pair<StringRef, Value>> metrics = metricsOf(eval);
    if (sum)
      sum->finishEval(eval);
    else if (hasSamples(only().chosenResult(eval).getType()))
      finishEval(eval);
    else
      finishBatchEval(eval);
    bool isOwnLoss = loss.starts_with("output:");
    if (isOwnLoss && batch.value_or(0) > 0) {
      measureOwnLoss(eval);
      outputs.erase(outputs.begin() + only().getResultIndex());
      countClassesOfOwnLoss(eval, outputs);
    }
    for (auto [name, value] : metrics) {
      bool isTaken = findResult(eval, (sums::kMetric + name).str()).has_value();
      addMetric(eval, (isTaken ? "output_" : "") + name.str(), value, *batch);
    }
    if (isOwnLoss || sum || !metrics.empty())
      eraseDeadOperations(eval);
  }

  /// Leaves out of @predict what has no row per sample: it would be another
  /// tensor for every batch of a data set.
  void finishPredict(func::FuncOp predict) {
    Operation *exit = predict.front().getTerminator();
    llvm::BitVector left(exit->getNumOperands());
    for (auto [i, type] : llvm::enumerate(predict.getResultTypes())) {
      if (hasSamples(type))
        continue;
      left.set(i);
      // Only the program knows whether a short batch makes this matter.
      if (feedsLoss(i) && evaluatesBatches)
        addSetting(module, kLossOfBatchesSetting, "yes");
      // Evaluation reports the metrics and the loss, so nobody misses them.
      if (isMetric(predict, i) || feedsLoss(i))
        continue;
      // At the location, because the operation would print the function.
      (emitRemark(predict.getLoc())
       << "output '" << resultName(predict, i) << "' with type " << type
       << " is left out of predictions")
              .attachNote()
          << "its first dimension is not the batch of " << *batch << " samples";
    }
    exit->eraseOperands(left);
    predict.eraseResults(left);
    if (sum)
      eraseLabels(predict);
  }

  /// Erases the targets of a loss file with all that is computed from them.
  static void eraseLabels(func::FuncOp predict) {
    llvm::BitVector labels(predict.getNumArguments());
    SetVector<Operation *> users;
    for (auto [i, argument] : llvm::enumerate(predict.getArguments())) {
      labels[i] = bool(predict.getArgAttr(i, kLabelAttr));
      if (labels[i])
        getForwardSlice(argument, &users);
    }
    // IR from a file may have predictions that read labels.
    if (users.contains(predict.front().getTerminator()))
      return;
    for (Operation &op :
         llvm::make_early_inc_range(llvm::reverse(predict.front())))
      if (users.contains(&op))
        op.erase();
    predict.eraseArguments(labels);
  }
};

struct AppendLossPass : partita::impl::AppendLossBase<AppendLossPass> {
  using AppendLossBase::AppendLossBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    auto forward = module.lookupSymbol<func::FuncOp>("forward");
    if (!forward) {
      module.emitError("has no function @forward to train; import a model "
                       "first");
      return signalPassFailure();
    }
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    AppendLossOptions options{loss,          output,      outputKind,
                              classAxis,     ignoreIndex, labelSmoothing,
                              *classWeights, huberDelta,  dpoBeta,
                              *terms,        mustLearn};
    if (failed(LossAppender(module, options).run(forward)) ||
        failed(lowerAssumptions(module)))
      signalPassFailure();
  }
};

} // namespace
