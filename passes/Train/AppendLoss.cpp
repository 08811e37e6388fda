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
#include "dialects/NN/IR/LabelSmoothing.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Analysis/SliceAnalysis.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Simplify/Rewrites.h"
#include "passes/Train/Assumptions.h"
#include "passes/Train/EvalResults.h"
#include "passes/Train/Modes.h"
#include "passes/Train/Passes.h"
#include "passes/Train/PreferenceLoss.h"
#include "passes/Train/Probabilities.h"
#include "passes/Train/RuleText.h"
#include "runtime/io/TrainingNotes.h"
#include "llvm/ADT/BitVector.h"

#include <optional>

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_APPENDLOSS
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

bool holdsIndices(Value value) {
  Type type = tensorType(value).getElementType();
  return type.isInteger(32) || type.isInteger(64);
}

std::optional<unsigned> findArgument(func::FuncOp function, StringRef name) {
  for (unsigned i = 0; i < function.getNumArguments(); ++i)
    if (auto own = function.getArgAttrOfType<StringAttr>(i, kNameAttr);
        own && own == name)
      return i;
  return std::nullopt;
}

/// The argument whose next elements a causal language model predicts.
FailureOr<unsigned> findTokens(func::FuncOp forward) {
  if (findArgument(forward, "decoder_input_ids"))
    return forward.emitError(
        "causal_lm is for decoder-only models, and this one takes "
        "'decoder_input_ids'; give the targets as labels with --loss "
        "cross_entropy --class-axis -1");
  if (std::optional<unsigned> named = findArgument(forward, "input_ids"))
    return *named;
  constexpr StringRef kNoTokens[] = {"attention_mask", "position_ids",
                                     "token_type_ids"};
  SmallVector<unsigned> candidates;
  for (auto [i, argument] : llvm::enumerate(forward.getArguments())) {
    auto name = forward.getArgAttrOfType<StringAttr>(i, kNameAttr);
    if (name && holdsIndices(argument) &&
        !llvm::is_contained(kNoTokens, name.getValue()))
      candidates.push_back(i);
  }
  if (candidates.size() == 1)
    return candidates.front();
  return forward.emitError()
         << "causal_lm needs one input of integer tokens, found "
         << candidates.size()
         << "; name the tokens 'input_ids' and their mask 'attention_mask'";
}

/// True if `op` is a matmul with weights, and not with a table as in a resize.
bool isLinearLayer(Operation *op) {
  auto isTable = [](Value operand) {
    auto read = operand.getDefiningOp<ReadOp>();
    auto variable = read ? SymbolTable::lookupNearestSymbolFrom<VariableOp>(
                               read, read.getVariableAttr())
                         : VariableOp();
    return operand.getDefiningOp<ConstantOp>() ||
           (variable && variable.getRole() == Role::constant);
  };
  return isa_and_nonnull<MatmulOp>(op) &&
         llvm::none_of(op->getOperands(), isTable);
}

/// Whether a linear layer or a softmax over the last dimension gives `value`.
bool hasClassesLast(Value value) {
  Operation *op = simplify::withoutReshapes(value).getDefiningOp();
  if (isa_and_nonnull<AddOp>(op))
    return llvm::any_of(op->getOperands(),
                        [](Value term) {
                          return isLinearLayer(
                              simplify::withoutReshapes(term).getDefiningOp());
                        }) &&
           shapeOf(op->getResult(0)).back() == shapeOf(value).back();
  if (isa_and_nonnull<SoftmaxOp, LogSoftmaxOp>(op))
    return op->getAttrOfType<IntegerAttr>("axis").getInt() + 1 ==
           tensorType(value).getRank();
  return isLinearLayer(op) &&
         shapeOf(op->getResult(0)).back() == shapeOf(value).back();
}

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
    if (failed(verifyFunctions(module)) || failed(chooseResult(forward)))
      return signalPassFailure();
    batch = batchOf(forward);
    bool perSample = hasSamples(forward.getResultTypes()[resultIndex]);
    if (!perSample && failed(checkBatchLoss(forward)))
      return signalPassFailure();
    if (failed(checkOptions(forward)) || failed(checkLabels(forward)))
      return signalPassFailure();
    classifyResult(forward);

    OpBuilder builder(forward);
    finishStep(clone(builder, forward, "step"));
    buildEval(clone(builder, forward, "eval"), perSample);
    finishPredict(clone(builder, forward, "predict"));
    forward.erase();
    if (failed(lowerAssumptions(module)))
      return signalPassFailure();
    module->setAttr(kLossAttr, builder.getStringAttr(loss));
  }

private:
  unsigned resultIndex = 0;
  /// The class dimension of that result.
  int64_t axis = 0;
  bool hasProbabilities = false;
  /// Whether @eval could not take the model's own loss apart into samples.
  bool evaluatesBatches = false;
  /// Samples in the batch; none where no argument has a batch dimension.
  std::optional<int64_t> batch;

  /// The class weights, or null.
  VariableOp weightTable;

  bool comparesPairs() const { return loss == "dpo"; }
  bool hasClassLabels() const {
    return takesClassLabels(loss) || comparesPairs();
  }
  bool predictsNextTokens() const {
    return loss == "causal_lm" || comparesPairs();
  }

  Value chosenResult(func::FuncOp function) const {
    return function.front().getTerminator()->getOperand(resultIndex);
  }

  static func::FuncOp clone(OpBuilder &builder, func::FuncOp forward,
                            StringRef name) {
    auto copy = cast<func::FuncOp>(builder.clone(*forward));
    copy.setName(name);
    specializeForMode(copy, /*training=*/name == "step");
    return copy;
  }

  static StringRef resultName(func::FuncOp function, unsigned i) {
    auto name = function.getResultAttrOfType<StringAttr>(i, kNameAttr);
    return name ? name.getValue() : StringRef();
  }

  /// Whether a result's first dimension counts the samples, as far as its
  /// size tells: programs write such results and no others.
  bool hasSamples(Type type) const {
    auto tensor = cast<RankedTensorType>(type);
    return !batch || (tensor.getRank() > 0 && tensor.getDimSize(0) == *batch);
  }

  /// A loss of the whole batch must be the model's own: labels belong to
  /// samples.
  LogicalResult checkBatchLoss(func::FuncOp forward) {
    if (StringRef(loss).starts_with("output:"))
      return success();
    return forward.emitError()
           << loss << " compares labels of " << *batch
           << " samples with output '" << resultName(forward, resultIndex)
           << "', whose type " << forward.getResultTypes()[resultIndex]
           << " does not begin with them; choose another output by --output, "
              "or take an output as the loss by --loss output:NAME";
  }

  /// Finds the result the loss is taken of.
  LogicalResult chooseResult(func::FuncOp forward) {
    StringRef wanted = output;
    StringRef named = loss;
    if (named.consume_front("output:"))
      wanted = named;
    if (!isLossName(loss))
      return forward.emitError()
             << "unknown loss '" << loss << "'; use " << kLossNames;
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
        resultIndex = i;
        return success();
      }
    }
    if (wanted.empty())
      return forward.emitError()
             << "the model has no floating-point output to take a loss of";
    return forward.emitError() << "the model has no output '" << wanted
                               << "'; its outputs are " << names;
  }

  /// Finds out whether a cross-entropy is given logits or probabilities.
  void classifyResult(func::FuncOp forward) {
    hasProbabilities = outputKind == "probabilities";
    if (outputKind != "auto" || (!hasClassLabels() && loss != "bce"))
      return;
    Scores scores = classifyScores(chosenResult(forward));
    hasProbabilities = scores == Scores::probabilities;
    if (scores == Scores::unknown)
      addSetting(getOperation(), kAssumedLogitsSetting,
                 resultName(forward, resultIndex));
  }

  /// The logits of the classes, before a softmax that the cross-entropy
  /// contains anyway.
  Value lossOperand(func::FuncOp function, OpBuilder &builder, Location loc) {
    Value value = chosenResult(function);
    if (hasProbabilities)
      return classLogitsOf(builder, loc, value, axis);
    if (auto softmax = value.getDefiningOp<LogSoftmaxOp>();
        softmax && static_cast<int64_t>(softmax.getAxis()) == axis)
      return softmax.getX();
    return value;
  }

  LogicalResult checkOptions(func::FuncOp forward) {
    if (!(labelSmoothing >= 0 && labelSmoothing <= 1))
      return forward.emitError(
          "label-smoothing: expected a number from 0 to 1");
    if (!llvm::is_contained<StringRef>({"auto", "logits", "probabilities"},
                                       outputKind))
      return forward.emitError(
          "output-kind: expected auto, logits or probabilities");
    if (!(huberDelta > 0))
      return forward.emitError("huber-delta: expected a positive number");
    if (!(dpoBeta > 0))
      return forward.emitError("dpo-beta: expected a positive number");
    if (comparesPairs() && !findArgument(forward, "sample_lengths"))
      return forward.emitError(
          "dpo keeps the two answers of a pair in one row, and so needs a "
          "causal language model for packed rows; pass --pack-samples to "
          "partita-torch export");
    if (!takesClassLabels(loss) &&
        (labelSmoothing > 0 || !classWeights.empty()))
      return forward.emitError()
             << loss << " takes neither label smoothing nor class weights";
    return success();
  }

  LogicalResult addClassWeights(func::FuncOp forward) {
    if (classWeights.empty())
      return success();
    RankedTensorType logits = tensorType(chosenResult(forward));
    int64_t classes = logits.getDimSize(axis);
    auto weights = llvm::to_vector_of<float>(*classWeights);
    if (llvm::any_of(weights,
                     [](float w) { return !std::isfinite(w) || w < 0; }) ||
        *llvm::max_element(weights) == 0)
      return forward.emitError("--class-weights: expected finite numbers, none "
                               "below 0 and not all 0");
    if (static_cast<int64_t>(weights.size()) != classes)
      return forward.emitError()
             << "--class-weights: found " << weights.size()
             << " weights, expected one for each of the " << classes
             << " classes in dimension " << axis << " of output '"
             << resultName(forward, resultIndex) << "'";
    OpBuilder builder(&getContext());
    auto values = llvm::map_to_vector(weights, [&](float w) -> Attribute {
      return builder.getFloatAttr(logits.getElementType(), w);
    });
    RankedTensorType type = logits.clone(ArrayRef(classes));
    weightTable = builder.create<VariableOp>(
        forward.getLoc(), "loss.class_weights", Role::constant, type,
        DenseElementsAttr::get(type, values));
    SymbolTable(getOperation()).insert(weightTable, forward->getIterator());
    getOperation()->setAttr(kClassWeightsAttr,
                            builder.getDenseF32ArrayAttr(weights));
    return success();
  }

  LogicalResult checkLabels(func::FuncOp forward) {
    if (!hasClassLabels())
      return success();
    if (failed(findClassAxis(forward)) || failed(addClassWeights(forward)))
      return failure();
    if (predictsNextTokens())
      return chooseTokens(forward);
    adviseOnClasses(forward);
    return success();
  }

  LogicalResult findClassAxis(func::FuncOp function) {
    auto type = tensorType(chosenResult(function));
    int64_t wanted = classAxis;
    if (wanted == kDefaultClassAxis)
      wanted = predictsNextTokens()
                   ? -1
                   : std::max<int64_t>(
                         1, softmaxAxisOf(chosenResult(function)).value_or(1));
    axis = wanted < 0 ? wanted + type.getRank() : wanted;
    if (axis >= 1 && axis < type.getRank())
      return success();
    return function.emitError()
           << "cross-entropy over class axis " << wanted << " of output '"
           << resultName(function, resultIndex) << "' with type " << type
           << "; the class axis must be a dimension after the batch, choose "
              "it by --class-axis"
           << (type.getRank() == 1
                   ? "; one number per sample takes --loss bce or mse"
                   : "");
  }

  /// Points out a cross-entropy that is valid but hardly what was meant.
  void adviseOnClasses(func::FuncOp forward) {
    Value result = chosenResult(forward);
    ArrayRef<int64_t> shape = shapeOf(result);
    StringRef name = resultName(forward, resultIndex);
    if (classAxis == kDefaultClassAxis && axis == 1 && shape.size() > 2 &&
        hasClassesLast(result)) {
      // With equal sizes the shape of the labels will not reveal the mistake.
      InFlightDiagnostic advice = llvm::all_equal(shape.drop_front())
                                      ? emitWarning(forward.getLoc())
                                      : emitRemark(forward.getLoc());
      advice << "dimension 1 of output '" << name << "' with type "
             << result.getType()
             << " is taken for the classes, but they seem to come last";
      advice.attachNote() << "choose by --class-axis -1 or --class-axis 1, or "
                             "predict next tokens by --loss causal_lm";
    } else if (shape[axis] == 1) {
      emitWarning(forward.getLoc())
          << "output '" << name
          << "' has one class, so its cross-entropy is always 0; use --loss "
             "bce for a yes/no target or --loss mse for a number";
    }
  }

  /// Notes which input the runtime makes the labels of causal_lm from.
  LogicalResult chooseTokens(func::FuncOp forward) {
    FailureOr<unsigned> index = findTokens(forward);
    if (failed(index))
      return failure();
    auto name = forward.getArgAttrOfType<StringAttr>(*index, kNameAttr);
    Value tokens = forward.getArgument(*index), logits = chosenResult(forward);
    ArrayRef<int64_t> shape = shapeOf(tokens);
    if (!holdsIndices(tokens) || shape.size() != 2 || shape[1] < 2 ||
        !llvm::equal(shape, withoutAxes(shapeOf(logits), axis)))
      return forward.emitError()
             << "causal_lm needs integer tokens [batch, sequence], at least 2 "
                "in a sequence, and logits [batch, sequence, vocabulary]; "
                "found input '"
             << name.getValue() << "' with type " << tokens.getType()
             << " and output '" << resultName(forward, resultIndex)
             << "' with type " << logits.getType()
             << "; choose the logits by --output";
    std::optional<unsigned> mask = findArgument(forward, "attention_mask");
    if (mask && shapeOf(forward.getArgument(*mask)) != shape)
      return forward.emitError()
             << "causal_lm needs an 'attention_mask' shaped as the tokens, "
             << tokens.getType() << ", found "
             << forward.getArgumentTypes()[*mask]
             << "; give the targets as labels with --loss cross_entropy "
                "--class-axis -1";
    for (unsigned i = 0; !mask && i < forward.getNumArguments(); ++i)
      if (auto other = forward.getArgAttrOfType<StringAttr>(i, kNameAttr);
          other && other.getValue().contains_insensitive("mask"))
        emitWarning(forward.getLoc())
            << "causal_lm does not read padding from input '"
            << other.getValue()
            << "'; add attention_mask.npy to the data, 0 at padding, or name "
               "the padding token by --ignore-index";
    getOperation()->setAttr(kTokenInputAttr, name);
    return success();
  }

  /// Appends the labels argument of the given type.
  Value addLabels(func::FuncOp function, RankedTensorType type, int64_t limit) {
    OpBuilder builder(function.getContext());
    // A model that takes the labels itself gets them as they are in the file.
    std::string name = "labels";
    while (findArgument(function, name))
      name += "_";
    SmallVector<NamedAttribute> attributes = {
        builder.getNamedAttr(kNameAttr, builder.getStringAttr(name)),
        builder.getNamedAttr(kBatchDimAttr, builder.getI64IntegerAttr(0)),
        builder.getNamedAttr(kLabelAttr, builder.getUnitAttr())};
    if (limit > 0)
      attributes.push_back(
          builder.getNamedAttr(kLimitAttr, builder.getI64IntegerAttr(limit)));
    if (hasClassLabels())
      attributes.push_back(builder.getNamedAttr(
          kIgnoreIndexAttr, builder.getI64IntegerAttr(ignoreIndex)));
    function.insertArgument(function.getNumArguments(), type,
                            builder.getDictionaryAttr(attributes),
                            function.getLoc());
    return function.getArgument(function.getNumArguments() - 1);
  }

  /// Replaces what the function returns.
  static void setResults(func::FuncOp function, ValueRange values,
                         ArrayRef<StringRef> names) {
    function.front().getTerminator()->setOperands({});
    function.eraseResults(llvm::BitVector(function.getNumResults(), true));
    for (auto [value, name] : llvm::zip_equal(values, names))
      addResult(function, value, name);
  }

  /// Per-position losses at the end of `function` and, for classes, the
  /// operands that tell right from wrong predictions.
  struct Positions {
    Value losses;
    Value logits = {};
    Value labels = {};
    /// Set where the losses are smoothed or weighted.
    Value crossEntropy = {};
    /// What each position adds to the denominator, with class weights.
    Value weights = {};
  };

  Positions buildClassLosses(OpBuilder &builder, Location loc, Value logits,
                             Value labels, bool trains) {
    bool isPlain = labelSmoothing == 0 && !weightTable;
    Value losses = builder.create<CrossEntropyOp>(
        loc, logits, labels, axis, /*reweighted=*/trains && isPlain);
    if (isPlain)
      return {losses, logits, labels};
    Value crossEntropy = losses, table, weights;
    Type element = tensorType(logits).getElementType();
    Value counted = builder.create<CompareOp>(
        loc, Predicate::ge, labels,
        scalarConstant(builder, loc, builder.getI64Type(), 0));
    if (weightTable) {
      table = builder.create<ReadOp>(loc, weightTable.getType(),
                                     weightTable.getSymName());
      // An ignored label is -1, which is a valid index.
      weights = builder.create<GatherOp>(loc, table, labels, int64_t(0));
      weights = builder.create<SelectOp>(
          loc, counted, weights, scalarConstant(builder, loc, element, 0));
      losses = builder.create<MulOp>(loc, losses, weights);
    }
    if (labelSmoothing > 0)
      losses = smoothLosses(builder, loc, losses, labelSmoothing,
                            {logits, axis, table, counted});
    if (trains)
      losses =
          builder.create<MulOp>(loc, losses,
                                builder.create<LabelWeightOp>(
                                    loc, RankedTensorType::get({}, element)));
    return {losses, logits, labels, crossEntropy, weights};
  }

  /// The loss of a regression.
  Value penalty(OpBuilder &builder, Location loc, Value error) {
    if (loss == "mse")
      return builder.create<MulOp>(loc, error, error);
    if (loss == "l1")
      return builder.create<AbsOp>(loc, error);
    // Both branches of Huber's loss are c (e - c / 2) for the clipped error c.
    Value clipped =
        builder.create<ClipOp>(loc, error, builder.getF64FloatAttr(-huberDelta),
                               builder.getF64FloatAttr(huberDelta));
    Value half = builder.create<MulOp>(
        loc, clipped,
        scalarConstant(builder, loc, tensorType(error).getElementType(), 0.5));
    return builder.create<MulOp>(loc, clipped,
                                 builder.create<SubOp>(loc, error, half));
  }

  Positions buildLosses(func::FuncOp function) {
    OpBuilder builder(function.front().getTerminator());
    Location loc = NameLoc::get(builder.getStringAttr("loss"));
    if (hasClassLabels()) {
      Value logits = lossOperand(function, builder, loc);
      auto type = tensorType(logits);
      auto labelType = RankedTensorType::get(withoutAxes(type.getShape(), axis),
                                             builder.getI64Type());
      Value labels = addLabels(function, labelType, type.getDimSize(axis));
      return buildClassLosses(builder, loc, logits, labels,
                              /*trains=*/function.getName() == "step" &&
                                  !comparesPairs());
    }
    Value value = chosenResult(function);
    if (loss == "bce") {
      if (hasProbabilities)
        value = binaryLogitsOf(builder, loc, value);
      Value target = addLabels(function, tensorType(value), /*limit=*/2);
      // (1 - t) x + softplus(-x), which overflows for no logit.
      Value one =
          scalarConstant(builder, loc, tensorType(value).getElementType(), 1);
      Value linear = builder.create<MulOp>(
          loc, builder.create<SubOp>(loc, one, target), value);
      Value soft = builder.create<SoftplusOp>(
          loc, builder.create<NegOp>(loc, value).getY());
      return {builder.create<AddOp>(loc, linear, soft), value, target};
    }
    if (StringRef(loss).starts_with("output:"))
      return {value};
    Value target = addLabels(function, tensorType(value), /*limit=*/0);
    return {penalty(builder, loc, builder.create<SubOp>(loc, value, target))};
  }

  void finishStep(func::FuncOp step) {
    keepNormsBeside(step, chosenResult(step));
    Value losses = buildLosses(step).losses;
    OpBuilder builder(step.front().getTerminator());
    Location loc = NameLoc::get(builder.getStringAttr("loss"));
    setResults(step,
               comparesPairs() ? PreferenceLoss(step, losses, dpoBeta).mean()
                               : meanFrom(builder, loc, losses, 0),
               {"loss"});
  }

  Value buildHits(OpBuilder &builder, Location loc,
                  const Positions &positions) {
    if (hasClassLabels())
      return builder.create<CorrectOp>(loc, positions.logits, positions.labels,
                                       axis);
    auto type = tensorType(positions.logits);
    auto isAbove = [&](Value x, double bound) -> Value {
      return builder.create<CompareOp>(
          loc, Predicate::gt, x,
          scalarConstant(builder, loc, type.getElementType(), bound));
    };
    Value predicted = isAbove(positions.logits, 0);
    Value actual = isAbove(positions.labels, 0.5);
    Value agree =
        builder.create<CompareOp>(loc, Predicate::eq, predicted, actual);
    return builder.create<CastOp>(loc, type, agree);
  }

  void finishEval(func::FuncOp eval) {
    Positions positions = buildLosses(eval);
    if (comparesPairs()) {
      setResults(eval, {}, {});
      return PreferenceLoss(eval, positions.losses, dpoBeta).addEvalResults();
    }
    OpBuilder builder(eval.front().getTerminator());
    Location loc = NameLoc::get(builder.getStringAttr("loss"));
    // One number per sample: the mean over what belongs to it.
    if (!positions.logits)
      return setResults(eval, meanFrom(builder, loc, positions.losses, 1),
                        {"losses"});
    setResults(eval, {positions.losses, buildHits(builder, loc, positions)},
               {"losses", "hits"});
    if (hasClassLabels())
      addResult(eval,
                builder.create<LabelRankOp>(loc, positions.logits,
                                            positions.labels, axis),
                "label_ranks");
    if (positions.crossEntropy)
      addResult(eval, positions.crossEntropy, "cross_entropy");
    if (positions.weights)
      addResult(eval, positions.weights, "weights");
    if (loss != "causal_lm")
      countClasses(eval, positions.logits, positions.labels,
                   hasClassLabels() ? axis : 1);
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
    // All results have one shape. Repeating a sample's terms keeps their mean.
    SmallVector<int64_t> shape = {*batch, positions};
    for (OpOperand &result : exit->getOpOperands()) {
      Value column = reshaped(builder, loc, result.get(), {*batch, 1});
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
    SampleTerms terms =
        takeApartBySample(builder, NameLoc::get(builder.getStringAttr("loss")),
                          chosenResult(eval), *batch);
    evaluatesBatches = terms.isOfBatch;
    setResults(eval, terms.values, {"losses"});
    if (terms.divisors)
      addResult(eval, terms.divisors, "weights");
  }

  /// Returns true if a result beside the loss is one number for the batch.
  bool isMetric(func::FuncOp function, unsigned i) const {
    auto type = cast<RankedTensorType>(function.getResultTypes()[i]);
    return i != resultIndex && !hasSamples(type) && *batch > 0 &&
           type.getNumElements() == 1;
  }

  /// Returns the metrics with their names. A metric must not make the data need
  /// another input, as the unused loss of a model would with its labels.
  SmallVector<std::pair<StringRef, Value>> metricsOf(func::FuncOp eval) const {
    ValueRange outputs = eval.front().getTerminator()->getOperands();
    SetVector<Value> needed;
    for (auto [i, output] : llvm::enumerate(outputs))
      if (!isMetric(eval, i))
        needed.set_union(inputsOf(output));
    SmallVector<std::pair<StringRef, Value>> metrics;
    for (auto [i, output] : llvm::enumerate(outputs)) {
      if (!isMetric(eval, i))
        continue;
      SetVector<Value> further = inputsOf(output);
      further.set_subtract(needed);
      if (further.empty())
        metrics.emplace_back(resultName(eval, i), output);
      else
        emitWarning(eval.getLoc())
            << "output '" << resultName(eval, i)
            << "' is left out of the evaluation: it needs the input '"
            << nameOfInput(cast<BlockArgument>(further.front()))
            << "', which neither the loss nor a prediction reads";
    }
    return metrics;
  }

  /// Returns the inputs of the model from which `output` is computed.
  static SetVector<Value> inputsOf(Value output) {
    SetVector<Value> values;
    values.insert(output);
    for (size_t i = 0; i < values.size(); ++i)
      if (Operation *op = values[i].getDefiningOp())
        values.insert(op->operand_begin(), op->operand_end());
    values.remove_if([](Value value) { return !isa<BlockArgument>(value); });
    return values;
  }

  void buildEval(func::FuncOp eval, bool perSample) {
    SmallVector<Value> outputs(eval.front().getTerminator()->getOperands());
    SmallVector<std::pair<StringRef, Value>> metrics = metricsOf(eval);
    if (perSample)
      finishEval(eval);
    else
      finishBatchEval(eval);
    bool isOwnLoss = StringRef(loss).starts_with("output:");
    if (isOwnLoss && batch.value_or(0) > 0) {
      measureOwnLoss(eval);
      outputs.erase(outputs.begin() + resultIndex);
      countClassesOfOwnLoss(eval, outputs);
    }
    for (auto [name, value] : metrics)
      addMetric(eval, name, value, *batch);
    if (isOwnLoss)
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
      // Evaluation reports the metrics and the loss, so nobody misses them.
      if (isMetric(predict, i) || (i == resultIndex && !evaluatesBatches))
        continue;
      // At the location, because the operation would print the function.
      InFlightDiagnostic warning =
          emitWarning(predict.getLoc())
          << "output '" << resultName(predict, i) << "' with type " << type
          << " is left out of predictions: its first dimension is not the "
             "batch of "
          << *batch << " samples";
      if (i == resultIndex)
        warning.attachNote()
            << "it is no plain sum or mean over samples, so --eval averages "
               "the losses of whole batches and fills the last one with "
               "samples from the beginning";
    }
    exit->eraseOperands(left);
    predict.eraseResults(left);
  }
};

} // namespace
