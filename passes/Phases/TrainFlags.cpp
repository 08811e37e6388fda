//===- TrainFlags.cpp - The options of the train phase --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An option that changes the mathematics of training is `recorded`, so that a
// run which resumes with another value can say so. Released checkpoints hold
// these names and values, which therefore must not change.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/Optimizers/UpdateFormula.h"
#include "dialects/Partita/Losses.h"
#include "passes/Phases/PhaseFlags.h"
#include "passes/Plan/Request/OptionBinder.h"
#include "passes/Train/RuleText.h"
#include "runtime/io/NumberList.h"
#include "runtime/text/Quantity.h"
#include "llvm/Support/Path.h"
#include <cmath>

using llvm::StringRef;

namespace partita {

/// Records a number, or an optional one, unless it is `byDefault`.
template <typename T>
static auto numberOf(const T &field,
                     std::optional<double> byDefault = std::nullopt) {
  return [&field, byDefault] {
    std::optional<double> value(field);
    return value && value != byDefault ? formatShortest(*value) : "";
  };
}

static auto textOf(const std::string &field) {
  return [&field] { return field; };
}

static auto rulesOf(const std::vector<std::string> &field) {
  return [&field] { return llvm::join(field, " "); };
}

static bool isNumberList(const std::string &given) {
  return given.find_first_not_of("0123456789.eE+-, \t\r\n[]") == given.npos;
}

/// Terms add up, whereas a loss without a tensor replaces an earlier one.
static std::string setLoss(StringRef given, PipelineOptions &options,
                           bool &hasWholeLoss) {
  std::string expected = TermRule().parse(given);
  if (expected.empty()) {
    options.loss = kSumOfTerms;
    options.lossTerms.push_back(given.str());
  } else if (isLossName(given) && given != "output:") {
    options.loss = given;
    hasWholeLoss = true;
  } else {
    return given.contains('=')
               ? expected
               : kLossNames.str() + ", or else TENSOR=KIND or FILE.onnx";
  }
  return hasWholeLoss && !options.lossTerms.empty()
             ? "TENSOR=KIND or FILE.onnx for each of several losses"
             : "";
}

/// A file counts by its name, so that a run can be moved.
static std::string recordLoss(const PipelineOptions &options) {
  std::vector<std::string> terms = options.lossTerms;
  for (std::string &term : terms)
    if (isLossFile(term))
      term = llvm::sys::path::filename(term).str();
  return terms.empty() ? options.loss : llvm::join(terms, " ");
}

static void bindLoss(CommandLine &line, PipelineOptions &options) {
  line.option(
          "--loss", "[TENSOR=]LOSS",
          "cross_entropy (integer labels; the default, unless the output is "
          "one probability or partita-torch has exported the model for another "
          "task), causal_lm (labels are the next tokens of the input), dpo "
          "(preferences between two answers), bce (binary cross-entropy), mse, "
          "l1, huber, or output:NAME for an output that is the loss. "
          "TENSOR=LOSS[:WEIGHT] and FILE.onnx, a graph that computes a loss, "
          "may be repeated and add up",
          [&options, hasWholeLoss = std::make_shared<bool>()](StringRef given) {
            return setLoss(given, options, *hasWholeLoss);
          })
      .repeatable()
      .naming(CommandLine::Path::input,
              [](const std::string &given) { return !isLossFile(given); })
      .common("cross_entropy, causal_lm, bce, mse, ... or FILE.onnx")
      .recorded([&] { return recordLoss(options); });
  line.text("--output", "NAME",
            "the output, inner tensor or node that feeds the loss (default: "
            "the first output that depends on a weight and an input)",
            options.output)
      .recorded(textOf(options.output));
  bindChoice(line, "--output-kind",
             "what --output holds, for cross_entropy and bce (default auto: "
             "probabilities if the graph keeps it between 0 and 1)",
             options.outputKind)
      .recorded([&] {
        return options.outputKind == OutputKind::automatic
                   ? ""
                   : spellingOf(options.outputKind).str();
      });
  line.integer("--class-axis", "N",
               "class dimension of the output (default: that of its softmax, "
               "else 1, for causal_lm the last; negative counts from the end)",
               options.classAxis, INT32_MIN, INT32_MAX)
      .recorded(numberOf(options.classAxis));
  line.integer("--ignore-index", "N",
               "the label that cross_entropy and causal_lm ignore in the loss "
               "and accuracy (default -100)",
               options.ignoreIndex, INT32_MIN, INT32_MAX)
      .recorded(numberOf(options.ignoreIndex, -100));
  line.number("--label-smoothing", "X",
              "label smoothing of cross_entropy and causal_lm (default 0)",
              options.labelSmoothing, 0.0, 1.0)
      .recorded(numberOf(options.labelSmoothing, 0));
  line.number("--balancing-loss", "X",
              "add X times the load-balancing loss of a mixture of experts, as "
              "router_aux_loss_coef in transformers (default 0)",
              options.balancingLoss, 0.0, 1e6)
      .recorded(numberOf(options.balancingLoss, 0));
  line.option("--class-weights", "FILE",
              "the weight of each class in cross_entropy and causal_lm: a .npy "
              "or text file, or a list such as 1,2.5,1",
              [&](const std::string &given) {
                std::string problem =
                    readNumberList(given, options.classWeights);
                return problem.empty()
                           ? ""
                           : "numbers, or a file with them (" + problem + ")";
              })
      .naming(CommandLine::Path::input, isNumberList)
      .commaSeparated()
      .recorded([&] {
        return llvm::join(llvm::map_range(options.classWeights, formatShortest),
                          ",");
      });
  bindPositive(line, "--huber-delta",
               "the error above which --loss huber is linear (default 1)",
               options.huberDelta)
      .recorded(numberOf(options.huberDelta, 1));
  bindPositive(line, "--dpo-beta",
               "beta of --loss dpo; higher values keep the model closer to its "
               "initial weights (default 0.1)",
               options.dpoBeta)
      .recorded(numberOf(options.dpoBeta, 0.1));
}

/// Returns the value of a hyperparameter if the optimizer has it, and has
/// another default.
static std::string recordHyperparameter(const PipelineOptions &options,
                                        const std::string &name) {
  auto given = options.hyperparameters.find(name);
  const nn::Optimizer *optimizer = nn::findOptimizer(options.optimizer);
  if (given == options.hyperparameters.end())
    return "";
  for (; optimizer; optimizer = nn::findOptimizer(optimizer->partner))
    for (const nn::Hyperparameter &each : optimizer->hyperparameters)
      if (each.name == name && each.defaultValue != given->second)
        return formatShortest(given->second);
  return "";
}

static void bindOptimizer(CommandLine &line, PipelineOptions &options) {
  CommandLine::Words optimizers;
  for (const nn::Optimizer &optimizer : nn::optimizers())
    optimizers.push_back(optimizer.name.str());
  std::string optimizerHelp =
      "the optimizer (default " + options.optimizer + ")";
  line.choice("--optimizer", optimizers, optimizerHelp, options.optimizer)
      .common(optimizerHelp)
      .inGroup("optimizer");
  line.option("--lr", "X",
              "learning rate, which the program's own --lr overrides (default: "
              "that of a resumed checkpoint, else 0.01)",
              [&](StringRef given) {
                double &rate = options.lr.emplace();
                return !given.getAsDouble(rate) && rate >= 0 &&
                               std::isfinite(rate)
                           ? ""
                           : "a number not below 0";
              })
      .common("learning rate (default 0.01)")
      .recorded(numberOf(options.lr))
      .inGroup("optimizer");
  for (const nn::HyperparameterFlag &each : nn::hyperparameterFlags())
    line.option("--" + each.flag, each.isBoolean ? "" : "X", each.help,
                [&](StringRef given) {
                  double &value = options.hyperparameters[each.name] = 1;
                  return each.isBoolean || !given.getAsDouble(value)
                             ? ""
                             : "a number";
                })
        .recorded([&] { return recordHyperparameter(options, each.name); })
        // The moving average of the weights goes with any optimizer.
        .inGroup(each.name == nn::kAverage ? "training" : "optimizer");
  bindStrings(line, "--group", "PATTERN:NAME=X,...",
              "parameter group: set optimizer, lr_scale, weight_decay or other "
              "hyperparameters for matching parameters, for example "
              "'*norm*:weight_decay=0'; may be repeated, later ones win",
              options.groups)
      .recorded(rulesOf(options.groups))
      .inGroup("optimizer");
  bindPositive(line, "--clip-norm",
               "scale the gradients down to a global norm of at most X, as "
               "clip_grad_norm_ does",
               options.clipNorm)
      .recorded(numberOf(options.clipNorm));
}

static void bindPrecision(CommandLine &line, PipelineOptions &options) {
  bindChoice(line, "--precision",
             "mixed precision: the type of matmuls, convolutions, attention "
             "and their activations; sums and weights stay fp32 (default "
             "fp32). tf32 only lets tensor cores round the factors of matmuls "
             "and convolutions. tf32 and fp16 need --target cuda",
             options.precision)
      .common("mixed precision (default fp32)")
      .recorded([&] {
        return options.precision == Precision::fp32
                   ? ""
                   : spellingOf(options.precision).str();
      });
  bindChoice(line, "--eval-precision",
             "precision of evaluation and prediction: fp32 (default) or the "
             "type of --precision",
             options.evalPrecision);
  bindChoice(line, "--state-type",
             "the type in which trained weights, their gradients and moments "
             "are stored; bf16 is rounded stochastically, and leaves vectors "
             "in fp32 (default fp32)",
             options.stateType)
      .recorded(
          [&] { return options.stateType == StateType::bf16 ? "bf16" : ""; });
  bindChoice(line, "--attention",
             "fast lets cuDNN draw its own dropout masks, skip the scores "
             "between packed samples, and take long sequences; results then "
             "differ between runs and plans. Needs --target cuda and bf16 or "
             "fp16. auto chooses fast if that saves a tenth of the step time, "
             "and keeps a resumed run's choice (default reproducible)",
             options.attention);
  bindChoice(line, "--comm-precision",
             "the type in which gradients and tensor-parallel activations are "
             "sent (default fp32)",
             options.commPrecision);
  line.onOff("--fuse-layers",
             "compute attention, layer and group norms, rotary embeddings and "
             "recurrent layers with fused kernels (default on)",
             options.fuseLayers)
      .identifiesRun(false);
  line.number(
          "--loss-scale", "X",
          "initial loss scale with --precision fp16; halved when gradients "
          "overflow, doubled after 2000 steps without overflow (default 65536)",
          options.lossScale, 1.0, 1e30)
      .recorded(numberOf(options.lossScale, PipelineOptions().lossScale));
}

static void bindFineTuning(CommandLine &line, PipelineOptions &options) {
  line.heading("Fine-tuning", {"fine-tuning", /*identifiesRun=*/true});
  bindStrings(line, "--freeze", "PATTERN",
              "do not train the parameters or modules that match (with * and "
              "?); may be repeated",
              options.freeze)
      .recorded(rulesOf(options.freeze));
  line.option(
          "--lora", "PATTERN=RANK",
          "freeze the model and train low-rank adapters of the weights that "
          "match, "
          "for example q_proj=8, or all-linear=8 for all linear layers but the "
          "output head; partita export merges them; may be repeated",
          [&](StringRef given) {
            options.lora.push_back(given.str());
            return AdapterRule().parse(given);
          })
      .repeatable()
      .common("train only LoRA adapters, such as all-linear=8")
      .recorded(rulesOf(options.lora));
  bindPositive(line, "--lora-alpha",
               "adapters are scaled by X / RANK (default 8)", options.loraAlpha)
      .recorded(numberOf(options.loraAlpha, 8));
  line.onOff(
          "--fold-lora-scale",
          "compile the adapters' scales into their matmuls; the program then "
          "refuses an adapter with other scales (default off)",
          options.foldsLoraScale)
      .identifiesRun(false);
  line.option("--lora-dropout", "RATE",
              "dropout rate for the adapters' inputs (default 0)",
              [&](StringRef given) {
                double &rate = options.loraDropout;
                bool isRate = !given.getAsDouble(rate) && rate >= 0 && rate < 1;
                return isRate ? "" : "a rate from 0 to below 1";
              })
      .recorded(numberOf(options.loraDropout, 0));
  bindChoice(line, "--frozen-type",
             "the storage type of frozen weights; auto keeps the 16-bit type "
             "of their file, nf4 quantises linear layers to 4 bits as QLoRA "
             "does (default auto)",
             options.frozenType)
      .recorded([&] {
        // The other two types hold the numbers of the file.
        return options.frozenType == FrozenType::bf16 ||
                       options.frozenType == FrozenType::nf4
                   ? spellingOf(options.frozenType).str()
                   : "";
      });
  bindStrings(line, "--unfreeze", "PATTERN",
              "fully train the matching parameters, such as a new head, "
              "despite --freeze and --lora; may be repeated",
              options.unfreeze)
      .recorded(rulesOf(options.unfreeze));
}

void bindTrainOptions(CommandLine &line, PipelineOptions &options) {
  line.heading("Loss", {"training", /*identifiesRun=*/true});
  bindLoss(line, options);
  line.heading("Optimizer", {"training", /*identifiesRun=*/true});
  bindOptimizer(line, options);
  line.heading("Precision and kernels", {"training", /*identifiesRun=*/true});
  bindPrecision(line, options);
  line.heading("Training", {"training", /*identifiesRun=*/true});
  // The modes are the importer's, which records them as --dropout.
  line.option("--dropout", "file|training|off|RATE",
              "which Dropout nodes are active: file (as exported, default), "
              "training (all), off, or a RATE for all; PATTERN=RATE adds "
              "dropout before the layers whose weights match; may be repeated",
              [&](StringRef given) {
                options.dropout.push_back(given.str());
                return DropoutRule().parse(given);
              })
      .repeatable()
      .recorded(rulesOf(options.dropout), "--dropout RATE");
  line.integer("--seed", "N", "seed of --init and --lora (default 0)",
               options.seed, 0);
  bindFineTuning(line, options);
}

} // namespace partita
