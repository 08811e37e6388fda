//===- OutputLoss.cpp - A built-in loss of one output ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/OutputLoss.h"
#include "dialects/NN/IR/LabelSmoothing.h"
#include "passes/Simplify/Rewrites.h"
#include "passes/Train/Probabilities.h"
#include "runtime/io/TrainingNotes.h"
#include <nlohmann/json.hpp>

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace {

bool holdsIndices(Value value) {
  Type type = tensorType(value).getElementType();
  return type.isInteger(32) || type.isInteger(64);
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

/// Returns the weight that `value` is or is a view of, or null.
VariableOp weightIn(Value value, SymbolTable &symbols) {
  while (isa_and_nonnull<ReshapeOp, TransposeOp, CastOp>(value.getDefiningOp()))
    value = value.getDefiningOp()->getOperand(0);
  auto read = value.getDefiningOp<ReadOp>();
  auto weight = read ? symbols.lookup<VariableOp>(read.getVariable()) : nullptr;
  return weight && (weight.getRole() == Role::parameter ||
                    weight.getRole() == Role::frozen)
             ? weight
             : nullptr;
}

/// Returns the weights from `output` back to the last matrices or filters.
std::vector<std::string> namesOfHead(Value output, ModuleOp module) {
  SymbolTable symbols(module);
  std::vector<std::string> names;
  SetVector<Value> values;
  values.insert(output);
  for (size_t i = 0; i < values.size(); ++i) {
    Operation *op = values[i].getDefiningOp();
    if (!op)
      continue;
    bool isLayer = false;
    for (Value operand : op->getOperands())
      if (VariableOp weight = weightIn(operand, symbols)) {
        names.push_back(weight.getSymName().str());
        isLayer |= isa<MatmulOp, ConvOp, ConvInputGradOp>(op);
      }
    if (!isLayer)
      values.insert(op->operand_begin(), op->operand_end());
  }
  return names;
}

} // namespace

bool partita::hasClassesLast(Value value) {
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

Json OutputLoss::describe(func::FuncOp forward) const {
  Json json = {{"output", resultName(forward, resultIndex)},
               {"loss", loss},
               {"head", namesOfHead(chosenResult(forward), module)}};
  // A term is only evaluated smoothed and weighted, which a constant is not.
  if (isOwn() || (isTerm() && hasClassLabels() &&
                  (options.labelSmoothing > 0 || weightTable)))
    return json;
  json["labels"] = nameOfLabels(forward);
  if (hasClassLabels())
    json["class_axis"] = axis;
  if (hasProbabilities)
    json["probabilities"] = true;
  if (loss == "huber")
    json["delta"] = options.huberDelta;
  return json;
}

LogicalResult OutputLoss::prepare(func::FuncOp forward) {
  if (failed(checkOptions(forward)) || failed(checkLabels(forward)))
    return failure();
  classifyResult(forward);
  return success();
}

/// Finds out whether a cross-entropy is given logits or probabilities.
void OutputLoss::classifyResult(func::FuncOp forward) {
  hasProbabilities = options.outputKind == "probabilities";
  if (options.outputKind != "auto" || (!hasClassLabels() && loss != "bce"))
    return;
  Scores scores = classifyScores(chosenResult(forward));
  hasProbabilities = scores == Scores::probabilities;
  if (scores == Scores::unknown)
    addSetting(module, kAssumedLogitsSetting, resultName(forward, resultIndex));
}

/// The logits of the classes, before a softmax that the cross-entropy
/// contains anyway.
Value OutputLoss::lossOperand(func::FuncOp function, OpBuilder &builder,
                              Location loc) {
  Value value = chosenResult(function);
  if (hasProbabilities)
    return classLogitsOf(builder, loc, value, axis);
  if (auto softmax = value.getDefiningOp<LogSoftmaxOp>();
      softmax && static_cast<int64_t>(softmax.getAxis()) == axis)
    return softmax.getX();
  return value;
}

LogicalResult OutputLoss::checkOptions(func::FuncOp forward) {
  if (!(options.labelSmoothing >= 0 && options.labelSmoothing <= 1))
    return forward.emitError("label-smoothing: expected a number from 0 to 1");
  if (!llvm::is_contained<StringRef>({"auto", "logits", "probabilities"},
                                     options.outputKind))
    return forward.emitError(
        "output-kind: expected auto, logits or probabilities");
  if (!(options.huberDelta > 0))
    return forward.emitError("huber-delta: expected a positive number");
  if (!(options.dpoBeta > 0))
    return forward.emitError("dpo-beta: expected a positive number");
  if (comparesPairs() && !findArgument(forward, "sample_lengths"))
    return forward.emitError(
        "dpo keeps the two answers of a pair in one row, and so needs a "
        "causal language model for packed rows; pass --pack-samples to "
        "partita-torch export");
  if (!isTerm() && !takesClassLabels(loss) &&
      (options.labelSmoothing > 0 || !options.classWeights.empty()))
    return forward.emitError()
           << loss << " takes neither label smoothing nor class weights";
  return success();
}

LogicalResult OutputLoss::addClassWeights(func::FuncOp forward) {
  if (options.classWeights.empty())
    return success();
  RankedTensorType logits = tensorType(chosenResult(forward));
  int64_t classes = logits.getDimSize(axis);
  auto weights = llvm::to_vector_of<float>(options.classWeights);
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
  OpBuilder builder(module.getContext());
  auto values = llvm::map_to_vector(weights, [&](float w) -> Attribute {
    return builder.getFloatAttr(logits.getElementType(), w);
  });
  RankedTensorType type = logits.clone(ArrayRef(classes));
  weightTable = builder.create<VariableOp>(
      forward.getLoc(), "loss.class_weights", Role::constant, type,
      DenseElementsAttr::get(type, values));
  SymbolTable(module).insert(weightTable, forward->getIterator());
  if (!isTerm())
    module->setAttr(kClassWeightsAttr, builder.getDenseF32ArrayAttr(weights));
  return success();
}

LogicalResult OutputLoss::checkLabels(func::FuncOp forward) {
  if (!hasClassLabels())
    return success();
  if (failed(findClassAxis(forward)) || failed(addClassWeights(forward)))
    return failure();
  if (predictsNextTokens())
    return chooseTokens(forward);
  return adviseOnClasses(forward);
}

LogicalResult OutputLoss::findClassAxis(func::FuncOp function) {
  auto type = tensorType(chosenResult(function));
  int64_t wanted = options.classAxis;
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

/// Refuses a cross-entropy that is valid but cannot be what was meant, or whose
/// classes may lie in two dimensions.
LogicalResult OutputLoss::adviseOnClasses(func::FuncOp forward) {
  Value result = chosenResult(forward);
  ArrayRef<int64_t> shape = shapeOf(result);
  StringRef name = resultName(forward, resultIndex);
  if (options.classAxis == kDefaultClassAxis && axis == 1 && shape.size() > 2 &&
      shape.back() > 1 && hasClassesLast(result)) {
    // Otherwise the shape of the labels will reveal a mistake.
    const bool labelsFitBoth = llvm::all_equal(shape.drop_front());
    InFlightDiagnostic advice = labelsFitBoth ? emitError(forward.getLoc())
                                              : emitRemark(forward.getLoc());
    advice << "dimension 1 of output '" << name << "' with type "
           << result.getType()
           << " is taken for the classes, but they seem to come last";
    advice.attachNote() << "choose by --class-axis -1 or --class-axis 1, or "
                           "predict next tokens by --loss causal_lm";
    return failure(labelsFitBoth);
  }
  // A program that only predicts has no use for its loss. If it is started to
  // train, it refuses that itself.
  if (shape[axis] != 1 || !(options.mustLearn || isTerm()))
    return success();
  std::string flag = isTerm() ? "--loss '" + name.str() + "=" : "--loss ";
  StringRef end = isTerm() ? "'" : "";
  return emitError(forward.getLoc())
         << "output '" << name
         << "' has one class, so its cross-entropy is always 0; use " << flag
         << "bce" << end << " for a yes/no target or " << flag << "mse" << end
         << " for a number";
}

/// Notes which input the runtime makes the labels of causal_lm from.
LogicalResult OutputLoss::chooseTokens(func::FuncOp forward) {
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
  module->setAttr(kTokenInputAttr, name);
  return success();
}

std::string OutputLoss::nameOfLabels(func::FuncOp function) const {
  if (isTerm())
    return resultName(function, resultIndex).str();
  // A model that takes the labels itself gets them as they are in the file.
  std::string name = "labels";
  while (findArgument(function, name))
    name += "_";
  return name;
}

/// Appends the labels argument of the given type.
Value OutputLoss::addLabels(func::FuncOp function, RankedTensorType type,
                            int64_t limit) {
  OpBuilder builder(function.getContext());
  const std::string name = nameOfLabels(function);
  // The terms of one output share their labels.
  if (std::optional<unsigned> shared = findArgument(function, name)) {
    if (limit > 0)
      function.setArgAttr(*shared, kLimitAttr,
                          builder.getI64IntegerAttr(limit));
    return function.getArgument(*shared);
  }
  SmallVector<NamedAttribute> attributes = {
      builder.getNamedAttr(kNameAttr, builder.getStringAttr(name)),
      builder.getNamedAttr(kBatchDimAttr, builder.getI64IntegerAttr(0)),
      builder.getNamedAttr(kLabelAttr, builder.getUnitAttr())};
  if (limit > 0)
    attributes.push_back(
        builder.getNamedAttr(kLimitAttr, builder.getI64IntegerAttr(limit)));
  if (hasClassLabels())
    attributes.push_back(builder.getNamedAttr(
        kIgnoreIndexAttr, builder.getI64IntegerAttr(options.ignoreIndex)));
  function.insertArgument(function.getNumArguments(), type,
                          builder.getDictionaryAttr(attributes),
                          function.getLoc());
  return function.getArgument(function.getNumArguments() - 1);
}

OutputLoss::Positions OutputLoss::buildClassLosses(OpBuilder &builder,
                                                   Location loc, Value logits,
                                                   Value labels, bool trains) {
  bool isPlain = options.labelSmoothing == 0 && !weightTable;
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
  if (options.labelSmoothing > 0)
    losses = smoothLosses(builder, loc, losses, options.labelSmoothing,
                          {logits, axis, table, counted});
  if (trains)
    losses = builder.create<MulOp>(
        loc, losses,
        builder.create<LabelWeightOp>(loc, RankedTensorType::get({}, element)));
  return {losses, logits, labels, crossEntropy, weights};
}

/// The loss of a regression.
Value OutputLoss::penalty(OpBuilder &builder, Location loc, Value error) {
  if (loss == "mse")
    return builder.create<MulOp>(loc, error, error);
  if (loss == "l1")
    return builder.create<AbsOp>(loc, error);
  // Both branches of Huber's loss are c (e - c / 2) for the clipped error c.
  Value clipped = builder.create<ClipOp>(
      loc, error, builder.getF64FloatAttr(-options.huberDelta),
      builder.getF64FloatAttr(options.huberDelta));
  Value half = builder.create<MulOp>(
      loc, clipped,
      scalarConstant(builder, loc, tensorType(error).getElementType(), 0.5));
  return builder.create<MulOp>(loc, clipped,
                               builder.create<SubOp>(loc, error, half));
}

OutputLoss::Positions OutputLoss::buildLosses(func::FuncOp function,
                                              Location loc) {
  OpBuilder builder(function.front().getTerminator());
  if (hasClassLabels()) {
    Value logits = lossOperand(function, builder, loc);
    auto type = tensorType(logits);
    auto labelType = RankedTensorType::get(withoutAxes(type.getShape(), axis),
                                           builder.getI64Type());
    Value labels = addLabels(function, labelType, type.getDimSize(axis));
    // The runtime marks and counts the ignored labels of a single loss only.
    if (isTerm()) {
      Value ignored = scalarConstant(builder, loc, builder.getI64Type(),
                                     double(options.ignoreIndex));
      Value isIgnored =
          builder.create<CompareOp>(loc, Predicate::eq, labels, ignored);
      labels = builder.create<SelectOp>(
          loc, isIgnored,
          scalarConstant(builder, loc, builder.getI64Type(), -1), labels);
    }
    return buildClassLosses(builder, loc, logits, labels,
                            /*trains=*/function.getName() == "step" &&
                                !comparesPairs() && !isTerm());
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
  if (isOwn())
    return {value};
  Value target = addLabels(function, tensorType(value), /*limit=*/0);
  return {penalty(builder, loc, builder.create<SubOp>(loc, value, target))};
}

Value OutputLoss::buildHits(OpBuilder &builder, Location loc,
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
