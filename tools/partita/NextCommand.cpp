//===- NextCommand.cpp - The command with which lint ends -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "NextCommand.h"
#include "Compile.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Signature.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/Probabilities.h"
#include "tools/lib/Frontend/LossChoice.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::driver {
namespace {

/// An output that training can change, with the loss that suits it.
struct TrainableOutput {
  std::string name, loss;
  /// True if its activation tells the loss, which is otherwise a fallback.
  bool isEvident;
  /// True if it has a last layer of its own.
  bool isHead;
};

/// Returns the operations that compute the elements of `output`, apart from
/// those that move them or fill in constants.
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

/// Returns the loss that the end of `output` calls for, or "" if it may hold
/// logits as well as numbers.
std::string evidentLossOf(Value output) {
  SmallVector<Operation *> last = lastOperationsOf(output);
  if (llvm::all_of(last, llvm::IsaPred<nn::SigmoidOp>))
    return "bce";
  if (softmaxAxisOf(output))
    return "cross_entropy";
  // Logits are not bounded, as a decoded pitch, an image or a detector's rows
  // are.
  bool isBounded =
      llvm::any_of(last, llvm::IsaPred<nn::ExpOp, nn::TanhOp, nn::SoftplusOp,
                                       nn::SqrtOp, nn::SigmoidOp>);
  return isBounded && classifyScores(output) != Scores::probabilities ? "mse"
                                                                      : "";
}

std::vector<TrainableOutput> trainableOutputsOf(ModuleOp module) {
  auto forward = module.lookupSymbol<func::FuncOp>("forward");
  const SmallVector<unsigned> heads = frontend::findHeads(forward);
  std::vector<TrainableOutput> outputs;
  for (auto [i, result] : llvm::enumerate(nn::resultsOf(forward))) {
    if (!nn::reachesWeight(result) || nn::shapeOf(result).empty())
      continue;
    std::string loss = evidentLossOf(result);
    outputs.push_back({nn::resultName(forward, i).str(),
                       loss.empty() ? "mse" : loss, !loss.empty(),
                       llvm::is_contained(heads, i)});
  }
  return outputs;
}

/// Returns "x Nx4; labels N, classes 0 to 2" for a module with a step.
std::string describeArrays(ModuleOp module) {
  auto step = module.lookupSymbol<func::FuncOp>("step");
  SmallVector<std::string> arrays;
  for (auto [i, input] : llvm::enumerate(step.getArguments())) {
    bool isLabel = step.getArgAttr(i, nn::kLabelAttr) != nullptr;
    // A language model takes its labels from its tokens.
    if (!nn::batchDimOf(input) || (isLabel && module->hasAttr(kTokenInputAttr)))
      continue;
    std::string text = nn::nameOfInput(input) + " N";
    for (int64_t size : nn::shapeOf(input).drop_front())
      text += "x" + std::to_string(size);
    if (auto limit = step.getArgAttrOfType<IntegerAttr>(i, nn::kLimitAttr);
        limit && isLabel)
      text += (nn::tensorType(input).getElementType().isInteger()
                   ? ", classes 0 to "
                   : ", from 0 to ") +
              std::to_string(limit.getInt() - 1);
    arrays.push_back(text);
  }
  return llvm::join(arrays, "; ");
}

/// True if the only prediction of a module with a step comes from a layer norm,
/// as features do and logits do not.
bool predictsFeatures(ModuleOp module) {
  auto predict = module.lookupSymbol<func::FuncOp>("predict");
  return predict && predict.getNumResults() == 1 &&
         llvm::any_of(lastOperationsOf(nn::resultsOf(predict)[0]),
                      llvm::IsaPred<nn::LayerNormOp>);
}

/// Compiles a command up to the phase `last`, and prints nothing.
struct CommandTrial {
  CommandTrial(Words given, Phase last) : words(std::move(given)) {
    ModelCommand line("lint", "", "");
    line.addModelOptions();
    line.addTargetOptions();
    if (!line.read(words).error.empty())
      return;
    line.completeMachines();
    line.options.pipeline.mustLearn = true;
    line.options.pipeline.inspection = std::make_shared<Inspection>();
    if (!line.check().empty() || !line.settleEntries().empty())
      return;
    line.settleAttention();
    frontend::Context context;
    frontend::CapturedDiagnostics hidden(&context);
    frontend::Model model = readModel(context, line.operands[0], line.options);
    report = std::move(model.report);
    isImported = model.module && hasWeights(*model.module) &&
                 checkInputsHaveBatch(*model.module);
    if (!isImported)
      return;
    loss = line.options.pipeline.loss;
    outputs = trainableOutputsOf(*model.module);
    if (failed(runPhases(*model.module, Phase::train, line.options.pipeline)))
      return;
    arrays = describeArrays(*model.module);
    isEncoder = predictsFeatures(*model.module);
    works = succeeded(runPhases(*model.module, last, line.options.pipeline));
  }

  Words words;
  bool isImported = false, works = false, isEncoder = false;
  nn::ImportReport report;
  std::vector<TrainableOutput> outputs;
  std::string loss, arrays;
};

Words withFlags(Words words, const Words &flags) {
  // The last of these wins anyway, but two would puzzle the reader.
  for (const char *single : {"--batch", "--output"})
    if (auto old = llvm::find(words, single);
        words.end() - old >= 2 && llvm::is_contained(flags, single))
      words.erase(old, old + 2);
  llvm::append_range(words, flags);
  return words;
}

Words lossOfEach(ArrayRef<TrainableOutput> outputs) {
  Words flags;
  for (const TrainableOutput &each : outputs)
    flags.insert(flags.end(), {"--loss", each.name + "=" + each.loss});
  return flags;
}

/// Returns the losses that may suit better than the default, the best first.
std::vector<Words> lossesToTry(const CommandTrial &trial, StringRef chosen) {
  std::vector<Words> losses;
  // An output without a loss drifts as the layers before it are trained.
  // Beside a single evident one, those that are no heads are states or
  // features.
  auto evident =
      llvm::count_if(trial.outputs, std::mem_fn(&TrainableOutput::isEvident));
  std::vector<TrainableOutput> trained = trial.outputs;
  if (evident == 1)
    llvm::erase_if(trained, [](const TrainableOutput &each) {
      return !each.isEvident && !each.isHead;
    });
  if (chosen.empty() && evident > 0 && trained.size() > 1)
    losses.push_back(lossOfEach(trained));
  // Features are no logits, where a later output has a softmax or a sigmoid.
  if (chosen.empty() && trained.size() == 1 && trained[0].isHead &&
      trained[0].name != trial.outputs[0].name)
    losses.push_back(
        trained[0].loss == "cross_entropy"
            ? Words{"--output", trained[0].name}
            : Words{"--output", trained[0].name, "--loss", trained[0].loss});
  auto output = llvm::find_if(trial.outputs, [&](const TrainableOutput &each) {
    return chosen.empty() || each.name == chosen;
  });
  if (output != trial.outputs.end() &&
      ((output->isEvident && output->loss != "cross_entropy") ||
       trial.isEncoder || !trial.works))
    losses.push_back({"--loss", output->loss});
  return losses;
}

/// True if the options say nothing of the update, and keep the file's weights.
bool leavesOptimizerOpen(const ModelCommand &lint) {
  return lint.configFiles.empty() &&
         llvm::none_of(lint.givenOptions, [](const auto &given) {
           return llvm::is_contained<StringRef>(
               {"--optimizer", "--lr", "--init", "--plan", "--machine"},
               given.first);
         });
}

} // namespace

void printNextCommand(llvm::raw_ostream &os, const ModelCommand &lint,
                      Words words, bool isAccepted) {
  const frontend::ModelOptions &options = lint.options;
  if (options.pipeline.forGpus)
    words = withFlags(words, {"--target", "cuda"});
  CommandTrial trial(words, Phase::train);
  // No flag of the import or the loss helps against a fault of a later phase.
  if (trial.works && !isAccepted)
    return;
  Phase last = isAccepted ? Phase::train : Phase::schedule;
  if (!trial.isImported && trial.report.remedy.empty() &&
      options.import.batch == 0)
    trial = {withFlags(trial.words, {"--batch", "8"}), last};
  if (!trial.report.remedy.empty())
    trial = {withFlags(trial.words, trial.report.remedy), last};
  if (!options.hasLoss && trial.report.task.empty())
    for (const Words &loss : lossesToTry(trial, options.pipeline.output))
      if (CommandTrial other(withFlags(trial.words, loss), last); other.works) {
        trial = std::move(other);
        break;
      }
  if (!trial.works)
    return;
  // A file for serving is trained already, and SGD's default rate may ruin it.
  // Adam's steps do not depend on the scale of the loss.
  if (!trial.report.roles.empty() && leavesOptimizerOpen(lint))
    if (CommandTrial other(
            withFlags(trial.words, {"--optimizer", "adam", "--lr", "1e-4"}),
            last);
        other.works)
      trial = std::move(other);

  // A decoder also puts out the keys and values of all its layers.
  constexpr size_t kMostHeads = 4;
  if (trial.outputs.size() > 1 && options.pipeline.lossTerms.empty() &&
      llvm::count(trial.words, "--loss") < 2)
    os << "outputs     each can have a loss and an array of its name, as in "
       << commandOf(lossOfEach(ArrayRef(trial.outputs).take_front(kMostHeads)))
       << '\n';
  if (!options.hasLoss && trial.report.task.empty() &&
      trial.loss == "cross_entropy" && !trial.outputs.empty() &&
      !trial.outputs.front().isEvident)
    os << "labels      are taken for classes; for numbers, add --loss mse\n";
  if (!options.hasLoss && !trial.report.roles.empty())
    os << "own task    --num-labels N gives a classifier other classes, and "
          "--loss FILE.onnx is any loss of the model's tensors\n";
  os << "data        " << trial.arrays << '\n';
  Words command = withFlags({"partita", "train"}, trial.words);
  if (lint.optionsForTraining.empty())
    command = withFlags(command, {"--data", "data.npz"});
  os << (isAccepted ? "next        " : "instead     ") << commandOf(command)
     << '\n';
}

} // namespace partita::driver
