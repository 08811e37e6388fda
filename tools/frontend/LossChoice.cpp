//===- LossChoice.cpp - The loss that fits a model ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The default is the cross-entropy of the first output. Apart from an exported
// task, it gives way only where it could train nothing.
//
//===----------------------------------------------------------------------===//

#include "tools/frontend/LossChoice.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Signature.h"
#include "passes/Train/Probabilities.h"
#include "passes/Train/RuleText.h"

using namespace mlir;

namespace partita::frontend {

void requestTensorsOfLoss(ModelOptions &options) {
  nn::ImportOptions &import = options.import;
  StringRef loss = options.pipeline.loss;
  bool isOwn = loss.consume_front("output:");
  import.trainedOutput = isOwn ? loss.str() : options.pipeline.output;
  // The caller of a function gets every output, whatever has a gradient.
  if (options.pipeline.function.isWanted && options.pipeline.output.empty())
    import.trainedOutput.reset();
  import.lossTensors.clear();
  import.lossFiles.clear();
  std::map<StringRef, std::vector<std::string>> byKind;
  for (const TermRule &term : parseTerms(options.pipeline.lossTerms)) {
    if (term.file.empty())
      import.lossTensors.push_back(term.tensor.str());
    else
      import.lossFiles.push_back(term.file.str());
    byKind[term.kind].push_back(term.tensor.str());
  }
  import.classScores =
      byKind[byKind.count("cross_entropy") ? "cross_entropy" : "bce"];
  if (!isOwn && !options.pipeline.output.empty())
    import.classScores = {options.pipeline.output};
}

/// Gives a model of `partita-torch export` the loss of its task.
static void useLossOfTask(nn::ImportReport &report, ModelOptions &options) {
  PipelineOptions &pipeline = options.pipeline;
  if (options.hasLoss || pipeline.classAxis)
    return;
  if (report.task == "causal-lm")
    pipeline.loss = "causal_lm";
  else if (llvm::is_contained(
               {"masked-lm", "seq2seq-lm", "token-classification"},
               StringRef(report.task)))
    pipeline.classAxis = -1;
  else
    return;
  report.findings.push_back("the model was exported for " + report.task +
                            ", so it is trained with --loss " + pipeline.loss +
                            (pipeline.classAxis ? " --class-axis -1" : ""));
}

SmallVector<unsigned> findHeads(func::FuncOp forward) {
  SmallVector<SetVector<Value>> ancestors;
  DenseMap<Value, int> readers;
  for (Value result : nn::resultsOf(forward))
    for (Value each : ancestors.emplace_back(nn::ancestorsOf(result)))
      ++readers[each];
  auto isOwnWeight = [&](Value each) {
    return each.getDefiningOp<nn::ReadOp>() && readers[each] == 1 &&
           nn::reachesWeight(each);
  };
  SmallVector<unsigned> heads;
  for (auto [i, values] : llvm::enumerate(ancestors))
    if (llvm::any_of(values, isOwnWeight))
      heads.push_back(i);
  return heads;
}

SmallVector<Operation *> lastOperationsOf(Value output) {
  SmallVector<Operation *> last;
  SetVector<Value> values;
  values.insert(output);
  for (size_t i = 0; i < values.size(); ++i) {
    Operation *op = values[i].getDefiningOp();
    if (isa_and_nonnull<nn::ReshapeOp, nn::TransposeOp, nn::CastOp, nn::SliceOp,
                        nn::ConcatOp, nn::SelectOp>(op))
      values.insert(op->operand_begin() + (isa<nn::SelectOp>(op) ? 1 : 0),
                    op->operand_end());
    else if (op && !isa<nn::ConstantOp>(op))
      last.push_back(op);
  }
  return last;
}

std::optional<ClassHead> classHeadOf(Value output) {
  SmallVector<Operation *> last = lastOperationsOf(output);
  if (!last.empty() && llvm::all_of(last, llvm::IsaPred<nn::SigmoidOp>))
    return ClassHead{"sigmoid", "bce"};
  if (softmaxAxisOf(output))
    return ClassHead{"softmax", "cross_entropy"};
  return std::nullopt;
}

/// True if each weight before `features` also lies before `head`.
static bool feedsHead(Value features, Value head) {
  const SetVector<Value> ofHead = nn::ancestorsOf(head);
  return llvm::all_of(nn::ancestorsOf(features), [&](Value each) {
    return !each.getDefiningOp<nn::ReadOp>() || !nn::reachesWeight(each) ||
           ofHead.contains(each);
  });
}

/// The `first` output of a file may well hold features or boxes, if a later one
/// ends in a softmax or a sigmoid. Returns the output with the classes, and
/// sets --output if it is another. Fails if both may have them, and no flag has
/// named a loss.
static FailureOr<Value> findClasses(func::FuncOp forward, Value first,
                                    nn::ImportReport &report,
                                    ModelOptions &options) {
  OperandRange results = nn::resultsOf(forward);
  if (results.size() < 2 || softmaxAxisOf(first))
    return first;
  // A sigmoid beside another one says nothing about which has the classes.
  const bool hasSigmoid = classHeadOf(first).has_value();
  SmallVector<unsigned> heads = findHeads(forward);
  llvm::erase_if(heads, [&](unsigned i) {
    return !classHeadOf(results[i]) ||
           (hasSigmoid && !softmaxAxisOf(results[i]));
  });
  if (heads.empty())
    return first;
  const Value head = results[heads.front()];
  const std::string activation = classHeadOf(head)->activation.str(),
                    name = nn::resultName(forward, heads.front()).str();
  if (heads.size() == 1 && feedsHead(first, head) &&
      (!options.hasLoss || classHeadOf(head)->loss == options.pipeline.loss)) {
    options.pipeline.output = name;
    report.findings.push_back("the loss takes '" + name + "', the file's " +
                              activation + "; --output overrules");
    return head;
  }
  if (options.hasLoss)
    return first;
  auto index = unsigned(llvm::find(results, first) - results.begin());
  emitError(forward.getLoc())
      << "the default loss would take '" << nn::resultName(forward, index)
      << "' for scores of classes, although the file's " << activation
      << " is '" << name
      << "'; choose with --output, or give each head a --loss TENSOR=KIND";
  return failure();
}

/// Returns the output that feeds the loss, or null. Some files put out their
/// scaled features before the score.
static Value chooseOutput(func::FuncOp forward, nn::ImportReport &report,
                          std::string &output) {
  OperandRange results = nn::resultsOf(forward);
  StringRef named = output.empty() ? report.classScores : output;
  std::optional<unsigned> chosen = named.empty()
                                       ? nn::firstResultWithWeights(forward)
                                       : nn::findResult(forward, named);
  if (!chosen)
    return {};
  if (output.empty() &&
      llvm::any_of(results.take_front(*chosen), [](Value each) {
        return isa<FloatType>(nn::tensorType(each).getElementType());
      })) {
    output = nn::resultName(forward, *chosen);
    report.findings.push_back(
        "the loss takes '" + output + "', the first output that " +
        (named.empty() ? "depends on a weight" : "has classes") +
        "; --output overrules");
  }
  return results[*chosen];
}

static bool isOneProbability(Value output, const PipelineOptions &pipeline) {
  ArrayRef<int64_t> shape = nn::shapeOf(output);
  if (shape.empty() || pipeline.outputKind == OutputKind::logits)
    return false;
  // Classes may lie along the axis of a softmax.
  int64_t axis = std::max<int64_t>(1, softmaxAxisOf(output).value_or(1));
  return (shape.size() == 1 || shape[axis] == 1) &&
         (pipeline.outputKind == OutputKind::probabilities ||
          classifyScores(output) == Scores::probabilities);
}

LogicalResult chooseDefaultLoss(Model &model, ModelOptions &options) {
  PipelineOptions &pipeline = options.pipeline;
  useLossOfTask(model.report, options);
  if (!pipeline.lossTerms.empty() ||
      StringRef(pipeline.loss).starts_with("output:"))
    return success();
  auto forward = model.module->lookupSymbol<func::FuncOp>("forward");
  const bool isOpen = pipeline.output.empty();
  Value output = chooseOutput(forward, model.report, pipeline.output);
  if (output && isOpen && model.report.task.empty()) {
    FailureOr<Value> classes =
        findClasses(forward, output, model.report, options);
    if (failed(classes))
      return failure();
    output = *classes;
  }
  // --num-labels tells which dimension has the classes.
  if (const int64_t classes = options.import.numLabels;
      output && classes > 1 && !pipeline.classAxis &&
      pipeline.loss == "cross_entropy")
    if (ArrayRef<int64_t> shape = nn::shapeOf(output);
        shape.size() > 2 && shape[1] != classes && shape.back() == classes)
      pipeline.classAxis = -1;
  bool asksForClasses = pipeline.classAxis || pipeline.ignoreIndex ||
                        pipeline.labelSmoothing > 0 ||
                        !pipeline.classWeights.empty();
  if (options.hasLoss || asksForClasses || !output ||
      !isOneProbability(output, pipeline))
    return success();
  pipeline.loss = "bce";
  model.report.findings.emplace_back(
      "the output is one probability, so it is trained with --loss bce");
  return success();
}

} // namespace partita::frontend
