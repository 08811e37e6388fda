//===- NextCommand.cpp - The command that lint advises --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "NextCommand.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Signature.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/OutputLoss.h"
#include "passes/Train/Probabilities.h"
#include "tools/frontend/LossChoice.h"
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
  /// True if it has several dimensions of which the last holds the classes,
  /// although the default takes the first.
  bool needsClassAxis;
  /// True if the model keeps it for its next call, so that it has no labels.
  bool isState;
};

/// True if `output` is the last state of a recurrent layer, or the new value of
/// a further input, as that of a cell or a cache is.
bool holdsState(Value output) {
  if (frontend::classHeadOf(output))
    return false;
  auto isLastState = [](Value each) {
    auto layer = each.getDefiningOp<nn::RecurrentOp>();
    return layer &&
           (each == layer.getLastHidden() || each == layer.getLastCell());
  };
  const SmallVector<Operation *> last = frontend::lastOperationsOf(output);
  if (!last.empty() && llvm::all_of(last, llvm::IsaPred<nn::RecurrentOp>) &&
      llvm::any_of(nn::ancestorsOf(output), isLastState))
    return true;
  return llvm::any_of(nn::argumentsBehind(output), [&](Value input) {
    return cast<BlockArgument>(input).getArgNumber() > 0 &&
           input.getType() == output.getType();
  });
}

/// Returns the loss that the end of `output` calls for, or "" if it may hold
/// logits as well as numbers.
std::string evidentLossOf(Value output) {
  if (std::optional<frontend::ClassHead> head = frontend::classHeadOf(output))
    return head->loss.str();
  // Logits are not bounded, as a decoded pitch, an image or a detector's rows
  // are.
  bool isBounded =
      llvm::any_of(frontend::lastOperationsOf(output),
                   llvm::IsaPred<nn::ExpOp, nn::TanhOp, nn::SoftplusOp,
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
    const bool isHead = llvm::is_contained(heads, i);
    outputs.push_back({nn::resultName(forward, i).str(),
                       loss.empty() ? "mse" : loss, !loss.empty(), isHead,
                       nn::shapeOf(result).size() > 2 &&
                           !softmaxAxisOf(result) && hasClassesLast(result),
                       !heads.empty() && !isHead && holdsState(result)});
  }
  return outputs;
}

std::vector<TrainableOutput>
withoutStates(std::vector<TrainableOutput> outputs) {
  llvm::erase_if(outputs, std::mem_fn(&TrainableOutput::isState));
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
         llvm::any_of(frontend::lastOperationsOf(nn::resultsOf(predict)[0]),
                      llvm::IsaPred<nn::LayerNormOp>);
}

/// Compiles a command up to the phase train, and prints nothing.
struct CommandTrial {
  explicit CommandTrial(Words given) : words(std::move(given)) {
    LintCommand line;
    if (!line.readQuietly(words))
      return;
    line.options.pipeline.inspection = std::make_shared<Inspection>();
    frontend::Context context;
    frontend::CapturedDiagnostics hidden(&context);
    frontend::Model model = readModel(context, line.operands[0], line.options);
    report = std::move(model.report);
    if (model.withoutLoss) {
      isImported = true;
      outputs = trainableOutputsOf(*model.withoutLoss);
      return;
    }
    isImported = model.module && hasWeights(*model.module) &&
                 checkInputsHaveBatch(*model.module);
    if (!isImported)
      return;
    batch = nn::batchOf(model.module->lookupSymbol<func::FuncOp>("forward"))
                .value_or(0);
    loss = line.options.pipeline.loss;
    output = line.options.pipeline.output;
    hasTerms = !line.options.pipeline.lossTerms.empty();
    hasClassAxis = line.options.pipeline.classAxis.has_value();
    outputs = trainableOutputsOf(*model.module);
    if (failed(runPhases(*model.module, Phase::train, line.options.pipeline)))
      return;
    arrays = describeArrays(*model.module);
    isEncoder = predictsFeatures(*model.module);
    works = true;
  }

  Words words;
  bool isImported = false, works = false, isEncoder = false;
  bool hasTerms = false, hasClassAxis = false;
  int64_t batch = 0;
  nn::ImportReport report;
  std::vector<TrainableOutput> outputs;
  std::string loss, output, arrays;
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
  std::vector<TrainableOutput> trained = withoutStates(trial.outputs);
  auto evident =
      llvm::count_if(trained, std::mem_fn(&TrainableOutput::isEvident));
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

/// Returns a batch that gives each rank the same number of samples.
std::string exampleBatch(const PipelineOptions &pipeline) {
  constexpr int64_t kLeastBatch = 8;
  return std::to_string(llvm::alignTo(
      kLeastBatch, std::max<int64_t>(planner::ranksAskedFor(pipeline), 1)));
}

/// Collects the flags that make a command work, and tries each.
class FlagSearch {
public:
  explicit FlagSearch(const Words &words) : trial(words) {}

  void add(const Words &flags) {
    trial = CommandTrial(withFlags(trial.words, flags));
    added = withFlags(added, flags);
  }
  bool addIfItWorks(const Words &flags) {
    CommandTrial other(withFlags(trial.words, flags));
    if (!other.works)
      return false;
    trial = std::move(other);
    added = withFlags(added, flags);
    return true;
  }

  /// Adds what the importer needs.
  void completeImport(const frontend::ModelOptions &options) {
    if (!trial.isImported && trial.report.remedy.empty() &&
        options.import.batch == 0)
      add({"--batch", exampleBatch(options.pipeline)});
    // A dimension shows that it is time only once all others have a size.
    for (int round = 0; round < 2 && !trial.report.exampleSizes.empty();
         ++round) {
      llvm::append_range(examples, trial.report.exampleSizes);
      add(Words(trial.report.exampleSizes));
    }
    if (!trial.report.remedy.empty())
      add(Words(trial.report.remedy));
  }

  void completeLoss(const frontend::ModelOptions &options) {
    if (!trial.report.task.empty())
      return;
    // Scores with as many classes as positions are refused without their axis.
    if (!trial.works)
      completeClassAxis();
    if (!options.hasLoss)
      for (const Words &loss : lossesToTry(trial, options.pipeline.output))
        if (addIfItWorks(loss))
          break;
    completeClassAxis();
  }

  /// Replaces the batch of a file if it leaves some rank without a sample.
  void completeBatch(const frontend::ModelOptions &options) {
    const int64_t own = trial.batch;
    if (options.import.batch == 0 && own > 0 &&
        own < planner::ranksAskedFor(options.pipeline) &&
        addIfItWorks({"--batch", exampleBatch(options.pipeline)}))
      replacedBatch = own;
  }

  void completeClassAxis() {
    const auto output =
        llvm::find_if(trial.outputs, [&](const TrainableOutput &each) {
          return trial.output.empty() || each.name == trial.output;
        });
    if (trial.loss == "cross_entropy" && !trial.hasTerms &&
        !trial.hasClassAxis && output != trial.outputs.end() &&
        output->needsClassAxis)
      addIfItWorks({"--class-axis", "-1"});
  }

  CommandTrial trial;
  /// The second has those of the flags whose sizes are only examples.
  Words added, examples;
  /// The file's own batch if it was too small, else 0.
  int64_t replacedBatch = 0;
};

std::string explain(const FlagSearch &search,
                    const frontend::ModelOptions &options) {
  const CommandTrial &trial = search.trial;
  std::string text;
  llvm::raw_string_ostream os(text);
  os << "data        " << trial.arrays << '\n';
  if (search.replacedBatch > 0)
    os << "batch       the file's batch of " << search.replacedBatch
       << " has no sample for each rank; put yours in --batch\n";
  if (llvm::is_contained(search.examples, "--shape"))
    os << "sizes       a layer runs along the file's first open dimension, so "
          "that is no batch, but a length such as time; put yours in --shape\n";
  if (llvm::is_contained(search.examples, "--dim"))
    os << "sizes       the file leaves them open; put those of your data in "
          "--dim\n";
  // A decoder also puts out the keys and values of all its layers.
  constexpr size_t kMostHeads = 4;
  const std::vector<TrainableOutput> labelled = withoutStates(trial.outputs);
  if (labelled.size() > 1 && !trial.hasTerms)
    os << "outputs     each can have a loss and an array of its name, as in "
       << commandOf(lossOfEach(ArrayRef(labelled).take_front(kMostHeads)))
       << '\n';
  if (options.hasLoss || !trial.report.task.empty())
    return text;
  if (trial.loss == "cross_entropy" && !trial.hasTerms &&
      !trial.outputs.empty() && !trial.outputs.front().isEvident)
    os << "labels      are taken for classes; for numbers, add --loss mse, and "
          "for masks or other labels of 0 and 1 --loss bce\n";
  else if (llvm::any_of(labelled,
                        [](const auto &each) { return !each.isEvident; }))
    os << "labels      of mse are numbers; for masks or other labels of 0 and "
          "1, take bce in its place\n";
  if (!trial.report.roles.empty())
    os << "own task    --num-labels N gives a classifier other classes, and "
          "--loss FILE.onnx is any loss of the model's tensors\n";
  return text;
}

} // namespace

std::optional<Advice> findAdvice(const LintCommand &lint, const Words &words,
                                 bool isAccepted) {
  FlagSearch search(words);
  const bool failsLater = search.trial.works && !isAccepted;
  search.completeImport(lint.options);
  search.completeLoss(lint.options);
  // One who has chosen the splits may well divide a single sample.
  const PipelineOptions &pipeline = lint.options.pipeline;
  if (!isAccepted || (!pipeline.hasGrid() && pipeline.splits.empty() &&
                      pipeline.planFile.empty()))
    search.completeBatch(lint.options);
  // No other flag of the import or the loss helps against a later phase.
  if (failsLater && search.replacedBatch == 0)
    return std::nullopt;
  if (!search.trial.works)
    return std::nullopt;
  Advice advice{search.added, search.trial.words, "",
                explain(search, lint.options)};
  // A file for serving is trained already, and SGD's default rate may ruin it.
  // Adam's steps do not depend on the scale of the loss.
  if (!search.trial.report.roles.empty() && leavesOptimizerOpen(lint))
    search.addIfItWorks({"--optimizer", "adam", "--lr", "1e-4"});

  Words command = withFlags({"partita", "train"}, search.trial.words);
  llvm::erase(command, "--tensors");
  if (lint.options.pipeline.forGpus)
    command = withFlags(command, {"--target", "cuda"});
  if (!lint.dataFlags.find("--data") && !lint.dataFlags.find("--synthetic"))
    command = withFlags(command, {"--data", "data.npz"});
  advice.command = commandOf(command);
  return advice;
}

} // namespace partita::driver
