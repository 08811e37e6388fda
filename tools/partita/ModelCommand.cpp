//===- ModelCommand.cpp - options of model, training and plan -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "ModelCommand.h"
#include "mlir/Pass/PassRegistry.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Plan/Request/SyncText.h"
#include "passes/Train/RuleText.h"
#include "runtime/io/NumberList.h"
#include "runtime/text/Quantity.h"
#include "tools/lib/Frontend/ThisHost.h"
#include "tools/lib/Frontend/Workload.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/MemoryBuffer.h"
#include <mutex>

using namespace mlir;

namespace partita::driver {

namespace {

/// NAME=N of --dim.
std::string addDim(StringRef given, nn::ImportOptions &options) {
  auto [name, size] = given.rsplit('=');
  int64_t parsed = 0;
  if (name.empty() || size.getAsInteger(10, parsed) || parsed < 1)
    return "NAME=N with a positive N, for example batch=64";
  options.dims[name.str()] = parsed;
  return "";
}

/// RULE or PATTERN=RULE of --init.
std::string addInit(StringRef given, nn::ImportOptions &options) {
  StringRef pattern, rule = given;
  if (given.contains('='))
    std::tie(pattern, rule) = given.rsplit('=');
  if (!nn::isInitRule(rule))
    return "RULE or PATTERN=RULE, where RULE is he_normal, he_uniform, "
           "xavier_normal, xavier_uniform, lecun_normal, normal:STD, "
           "uniform:A or zeros";
  if (pattern.empty())
    options.init = rule.str();
  else
    options.initPatterns.push_back({pattern.str(), rule.str()});
  return "";
}

/// A mode or a rule of --dropout.
std::string addDropout(StringRef given, frontend::ModelOptions &options) {
  nn::DropoutMode &mode = options.import.dropout;
  if (given == "file" || given == "training" || given == "off") {
    mode = given == "training" ? nn::DropoutMode::training
           : given == "off"    ? nn::DropoutMode::off
                               : nn::DropoutMode::asFile;
    options.pipeline.dropout.clear();
    return "";
  }
  DropoutRule rule;
  if (std::string expected = rule.parse(given); !expected.empty())
    return "file|training|off, or " + expected;
  if (rule.pattern.empty())
    mode = nn::DropoutMode::training;
  options.pipeline.dropout.push_back(given.str());
  return "";
}

std::string parseBytes(StringRef given, int64_t &bytes) {
  std::string hint;
  bytes = parseBufferSize(given, hint).value_or(0);
  return bytes ? "" : "a positive number of bytes, for example 4MiB" + hint;
}

/// "RATE" or "RATE,LATENCY": 100mbit, 10gbit,20us.
std::string parseNetwork(StringRef given, PipelineOptions &pipeline) {
  std::string hint;
  auto read = [&](StringRef text, Unit unit, double &value) {
    value = parseQuantity(text, unit, hint).value_or(0);
    return value > 0;
  };
  auto [rate, latency] = given.split(',');
  // The comma of "2,5gbit" belongs to the number.
  if (splitNumber(given, hint) &&
      read(rate, Unit::bytesPerSecond, pipeline.linkBytesPerSecond) &&
      (!given.contains(',') ||
       read(latency, Unit::seconds, pipeline.linkLatency)))
    return "";
  return "a rate, and maybe a latency: 100mbit, 10gbit,20us" + hint;
}

/// Reads a list of numbers from 1 to `most`.
auto setNumbers(std::vector<int64_t> &numbers, int64_t most,
                const std::string &expected) {
  return [=, &numbers](StringRef given) {
    numbers.clear();
    for (StringRef each : llvm::split(given, ','))
      if (each.getAsInteger(10, numbers.emplace_back()) || numbers.back() < 1 ||
          numbers.back() > most)
        return expected;
    return std::string();
  };
}

std::string addMachines(StringRef path, ModelCommand &line) {
  std::vector<cost::Machine> machines;
  if (llvm::Error error = cost::loadMachines(path).moveInto(machines))
    return "a machine file; " + toString(std::move(error));
  frontend::warnOfCalibrations(machines);
  llvm::append_range(line.machines, machines);
  return "";
}

std::string setSpeeds(StringRef path, frontend::ModelOptions &options) {
  auto file = llvm::MemoryBuffer::getFile(path, /*IsText=*/true);
  std::string error =
      file
          ? toString(
                cost::readSpeeds((*file)->getBuffer()).moveInto(options.speeds))
          : file.getError().message();
  return error.empty() ? "" : "the --metrics file of a run; " + error;
}

/// An option that takes one of `choices`, which are separated by '|'.
void addChoice(Command &line, const char *name, const char *choices,
               const char *help, const std::function<void(StringRef)> &set) {
  line.option(name, choices, help, [=](StringRef given) {
    set(given);
    return llvm::is_contained(llvm::split(choices, '|'), given) ? "" : choices;
  });
}

template <typename Enum>
void addChoice(Command &line, const char *name, const char *help, Enum &value) {
  addChoice(line, name, choicesOf(value).data(), help,
            [&value](StringRef given) { parseChoice(given, value); });
}

/// An option whose rules `add` parses. `check` reports their faults, which are
/// sentences of their own.
void addRules(ModelCommand &line, const char *name, const char *value,
              std::string help,
              llvm::Error (plan::PlanOptions::*add)(StringRef)) {
  line.option(name, value, std::move(help), [=, &line](StringRef given) {
    std::string error = llvm::toString((line.options.pipeline.*add)(given));
    if (!error.empty() && line.ruleError.empty())
      line.ruleError = "option " + std::string(name) + ": " + error;
    return "";
  });
}

auto appendTo(std::vector<std::string> &list) {
  return [&list](StringRef given) {
    list.push_back(given.str());
    return "";
  };
}

/// Kernels compute in f32, where the number must be neither 0 nor infinite.
auto setPositive(std::optional<double> &value) {
  return [&value](StringRef given) {
    bool isNumber = !given.getAsDouble(value.emplace());
    return isNumber && *value > 1e-37 && *value < 1e38 ? ""
                                                       : "a positive number";
  };
}

void addImportOptions(Command &line, frontend::ModelOptions &options) {
  nn::ImportOptions &import = options.import;
  line.heading("Model");
  line.integer("--batch", "N",
               "global batch size, summed over ranks (default: that of the "
               "file; required if it is dynamic)",
               import.batch, 1);
  line.option("--dim", "NAME=N", "size of a dynamic dimension; may be repeated",
              [&](StringRef given) { return addDim(given, import); });
  line.toggle("--strict",
              "refuse a model whose export removed something that training "
              "needs (default: warn)",
              import.strict);
  line.toggle("--train-constants",
              "train floating-point Constant and ConstantOfShape nodes",
              import.trainConstants);
  line.option("--init", "[PATTERN=]RULE",
              "reinitialize parameters: he_normal, he_uniform, xavier_normal, "
              "xavier_uniform, lecun_normal, normal:STD, uniform:A, zeros; may "
              "be repeated",
              [&](StringRef given) { return addInit(given, import); });
  line.integer("--seed", "N", "seed of --init and --lora (default 0)",
               import.seed, 0);
  addChoice(line, "--batch-norm", "global|local|frozen|file",
            "batch norm statistics: across ranks (as SyncBatchNorm), per rank, "
            "or the running ones; default: global for nodes in training mode, "
            "frozen for the others",
            [&](StringRef given) {
              import.batchNorm = nn::symbolizeBatchNormMode(given);
            });
  line.option("--dropout", "MODE",
              "which Dropout nodes are active: file (as exported, default), "
              "training (all), off, or a RATE for all; PATTERN=RATE drops the "
              "inputs of the layers whose weights match; may be repeated",
              [&](StringRef given) { return addDropout(given, options); });
}

void addTrainingOptions(Command &line, frontend::ModelOptions &options) {
  PipelineOptions &pipeline = options.pipeline;
  line.heading("Training");
  line.option(
      "--loss", "LOSS",
      "cross_entropy (integer labels; the default, unless partita-torch has "
      "exported the model for another task), causal_lm (labels are the next "
      "tokens of the input), bce (binary cross-entropy), mse, l1, huber, or "
      "output:NAME for an output that is the loss",
      [&](StringRef given) {
        pipeline.loss = given;
        options.hasLoss = true;
        return isLossName(given) && given != "output:" ? "" : kLossNames.data();
      });
  line.text("--output", "NAME",
            "the model output that feeds the loss (default: the first)",
            pipeline.output);
  line.integer("--class-axis", "N",
               "class dimension of the output (default 1, for causal_lm the "
               "last; negative counts from the end)",
               pipeline.classAxis, INT32_MIN, INT32_MAX);
  line.integer("--ignore-index", "N",
               "the label that cross_entropy and causal_lm leave out of loss "
               "and accuracy (default -100)",
               pipeline.ignoreIndex, INT32_MIN, INT32_MAX);
  line.number("--label-smoothing", "X",
              "label smoothing of cross_entropy and causal_lm (default 0)",
              pipeline.labelSmoothing, 0.0, 1.0);
  line.number("--balancing-loss", "X",
              "add X times the load-balancing loss of a mixture of experts, as "
              "router_aux_loss_coef in transformers (default 0)",
              pipeline.balancingLoss, 0.0, 1e6);
  line.option("--class-weights", "FILE",
              "the weight of each class in cross_entropy and causal_lm: a .npy "
              "or text file, or a list such as 1,2.5,1",
              [&](StringRef given) {
                std::string problem =
                    readNumberList(given.str(), pipeline.classWeights);
                return problem.empty()
                           ? ""
                           : "numbers, or a file with them (" + problem + ")";
              });
  line.option("--huber-delta", "X",
              "the error from which --loss huber is linear (default 1)",
              setPositive(pipeline.huberDelta));
  Words optimizers;
  for (const nn::Optimizer &optimizer : nn::optimizers())
    optimizers.push_back(optimizer.name.str());
  line.choice("--optimizer", optimizers, "default " + pipeline.optimizer,
              pipeline.optimizer);
  line.option("--lr", "X",
              "learning rate, which the program's own --lr overrides (default: "
              "that of a resumed checkpoint, else 0.01)",
              [&](StringRef given) {
                double &rate = pipeline.lr.emplace();
                return !given.getAsDouble(rate) && rate >= 0 &&
                               std::isfinite(rate)
                           ? ""
                           : "a number not below 0";
              });
  for (const nn::HyperparameterFlag &each : nn::hyperparameterFlags())
    line.option("--" + each.flag, each.isBoolean ? "" : "X", each.help,
                [&](StringRef given) {
                  double &value = pipeline.hyperparameters[each.name] = 1;
                  return each.isBoolean || !given.getAsDouble(value)
                             ? ""
                             : "a number";
                });
  line.option("--group", "PATTERN:NAME=X,...",
              "lr_scale, weight_decay or other hyperparameters of the "
              "parameters that match, for example '*norm*:weight_decay=0'; may "
              "be repeated, later ones win",
              appendTo(pipeline.groups));
  line.option("--clip-norm", "X",
              "scale the gradients down to a global norm of at most X, as "
              "clip_grad_norm_ does",
              setPositive(pipeline.clipNorm));
  line.option(
      "--micro-batch", "N[,N...]",
      "accumulate gradients over micro-batches of N samples per rank, to save "
      "activation memory; a list has one size per batch shard (default in a "
      "pipeline: about four micro-batches for each pipeline rank)",
      setNumbers(pipeline.microBatch, INT32_MAX,
                 "a positive number of samples, or one per batch shard, for "
                 "example 8 or 8,8,2"));
  line.option("--recompute", "PATTERN|auto",
              "activation checkpointing: the backward pass computes the "
              "modules or ONNX nodes that match again, for example 'layers.*'; "
              "'*': everything, between automatic checkpoints; auto: as the "
              "search chooses; off: nothing; may be repeated",
              appendTo(pipeline.recompute));
  addChoice(line, "--precision",
            "mixed precision: the type of matmuls, convolutions, attention "
            "and their activations; sums and weights stay fp32 (default "
            "fp32). tf32 only lets tensor cores round the factors of matmuls "
            "and convolutions. tf32 and fp16 need --target cuda",
            pipeline.precision);
  addChoice(line, "--eval-precision",
            "the same for evaluation and prediction: fp32 (default) or the "
            "type of --precision",
            pipeline.evalPrecision);
  addChoice(line, "--attention",
            "fast lets cuDNN draw its own dropout masks, skip the scores "
            "between packed samples, and take long sequences; results then "
            "differ between runs and plans. Needs --target cuda and bf16 or "
            "fp16 (default reproducible)",
            pipeline.attention);
  addChoice(line, "--comm-precision",
            "the type in which gradients and tensor-parallel activations are "
            "sent (default fp32)",
            pipeline.commPrecision);
  line.onOff("--fuse-layers",
             "compute attention, layer and group norms, rotary embeddings and "
             "recurrent layers with fused kernels (default on)",
             pipeline.fuseLayers);
  line.number("--loss-scale", "X",
              "initial loss scale with --precision fp16; halved when gradients "
              "overflow, doubled after 2000 steps without (default 65536)",
              pipeline.lossScale, 1.0, 1e30);
}

void addFineTuningOptions(Command &line, PipelineOptions &pipeline) {
  line.heading("Fine-tuning");
  line.option("--freeze", "PATTERN",
              "do not train the parameters or modules that match (with * and "
              "?); may be repeated",
              appendTo(pipeline.freeze));
  line.option(
      "--lora", "PATTERN=RANK",
      "freeze the model and train low-rank adapters of the weights that match, "
      "for example q_proj=8, or all-linear=8 for all linear layers but the "
      "output head; partita export merges them; may be repeated",
      [&](StringRef given) {
        pipeline.lora.push_back(given.str());
        return AdapterRule().parse(given);
      });
  line.option("--lora-alpha", "X",
              "adapters are scaled by X / RANK (default 8)",
              setPositive(pipeline.loraAlpha));
  line.option("--lora-dropout", "RATE",
              "drop the inputs of adapters at this rate (default 0)",
              [&](StringRef given) -> std::string {
                double &rate = pipeline.loraDropout;
                bool isRate = !given.getAsDouble(rate) && rate >= 0 && rate < 1;
                return isRate ? "" : "a rate from 0 to below 1";
              });
  addChoice(line, "--frozen-type",
            "what frozen weights are stored in; auto keeps the 16-bit type "
            "of their file, nf4 quantises linear layers to 4 bits as QLoRA "
            "does (default auto)",
            pipeline.frozenType);
  line.option("--unfreeze", "PATTERN",
              "train these in full despite --freeze and --lora, as a new head; "
              "may be repeated",
              appendTo(pipeline.unfreeze));
}

/// What is wrong with the options of training taken together, or "".
std::string checkTraining(const PipelineOptions &pipeline) {
  for (auto [flag, isGiven] :
       {std::pair("--ignore-index", pipeline.ignoreIndex.has_value()),
        std::pair("--label-smoothing", pipeline.labelSmoothing > 0),
        std::pair("--class-weights", !pipeline.classWeights.empty())})
    if (isGiven && !takesClassLabels(pipeline.loss))
      return std::string(flag) +
             " belongs to --loss cross_entropy and causal_lm, not to " +
             pipeline.loss;
  if (pipeline.huberDelta && pipeline.loss != "huber")
    return "--huber-delta belongs to --loss huber, not to " + pipeline.loss;
  if (pipeline.evalPrecision != Precision::fp32 &&
      pipeline.evalPrecision != pipeline.precision)
    return ("--eval-precision " + spellingOf(pipeline.evalPrecision) +
            " needs --precision " + spellingOf(pipeline.evalPrecision))
        .str();
  if (pipeline.attention == AttentionMode::fast &&
      pipeline.precision != Precision::bf16 &&
      pipeline.precision != Precision::fp16)
    return "--attention fast needs --precision bf16 or fp16, in which cuDNN "
           "computes attention";
  if (pipeline.loraAlpha && pipeline.lora.empty())
    return "--lora-alpha needs --lora PATTERN=RANK";
  if (pipeline.loraDropout > 0 && pipeline.lora.empty())
    return "--lora-dropout needs --lora PATTERN=RANK";
  if (!pipeline.unfreeze.empty() && pipeline.freeze.empty() &&
      pipeline.lora.empty())
    return "--unfreeze needs --freeze or --lora; to train nothing else, add "
           "--freeze '*'";
  const nn::Optimizer &optimizer = *nn::findOptimizer(pipeline.optimizer);
  for (StringRef text : pipeline.groups)
    if (std::string expected = GroupRule().parse(text, optimizer);
        !expected.empty())
      return ("option --group: found '" + text + "', expected " + expected)
          .str();
  return optimizer.check(pipeline.hyperparameters, /*asFlags=*/true);
}

void addPlanOptions(ModelCommand &line, PipelineOptions &pipeline) {
  line.heading("Parallel execution");
  line.integer("--ranks", "N",
               "world size (default: that of the grid or plan file, else the "
               "devices of --machine for a search, ZeRO, gossip or a pipeline, "
               "else 1 for each stage)",
               pipeline.ranks, 1);
  line.text("--grid", "GRID",
            "the device mesh: named axes (pr=2,pc=2), or a shorthand that also "
            "shards the heavy layers: 4:batch (data parallel), 4:model (tensor "
            "parallel), 4:domain (spatial or sequence parallel), "
            "2x2:model+batch (the default of RxC), 2x2:domain+batch, 2x2:paper "
            "(convolutions as domain+batch, matmuls as model+batch)",
            pipeline.grid);
  addRules(line, "--split", "PATTERN=SPLIT",
           "how to shard the layers whose ONNX node or parameter matches "
           "PATTERN (with * and ?), for example "
           "'conv*=batch:pc,domain.h:pr' or 'fc*=model:pr,batch:pc'; may be "
           "repeated, later ones win; partita compile --help has the syntax",
           &plan::PlanOptions::addSplit);
  line.text("--plan", "FILE",
            "a plan file (JSON, as --emit=plan-file writes it) with the grid "
            "and the split of every layer; --grid and --split win",
            pipeline.planFile);
  addRules(line, "--sync", "[PATTERN=]METHOD",
           "how to reduce the gradients of parameters or ONNX nodes (with * "
           "and ?); may be repeated, later ones win. METHOD: " +
               plan::syncHelp(),
           &plan::PlanOptions::addSync);
  addChoice(line, "--zero", "0|1|2|3|auto",
            "ZeRO stage: ranks shard the optimizer state (1), the gradients "
            "too (2), the parameters too (3); auto (default): as the plan says "
            "or the search chooses; --sync wins",
            [&](StringRef given) {
              pipeline.zero.reset();
              if (int stage = 0; !given.getAsInteger(10, stage))
                pipeline.zero = stage;
            });
  line.integer("--zero-group", "N",
               "shard within groups of N consecutive ranks, such as a node, "
               "and replicate across groups (default: one group); with --sync "
               "gossip, each group is one replica",
               pipeline.zeroGroup, 2);
  line.option("--state-shares", "N,N...",
              "a weight for each rank, such as its memory in GB, to which its "
              "ZeRO shards are proportional (default: equal, or searched)",
              setNumbers(pipeline.stateShares, dist::kMostStateShare,
                         "a number from 1 to " +
                             std::to_string(dist::kMostStateShare) +
                             " for each rank, for example 80,80,48,48"));
  line.integer("--mix-every", "N",
               "with --sync gossip: mix each parameter once in N steps, an "
               "N-th of the model in each (default 1)",
               pipeline.mixEvery, 1, dist::GossipAttr::kMostPhases);
  line.integer("--servers", "N",
               "dedicated parameter servers, in addition to the ranks that "
               "train (default: those own the parameters themselves)",
               pipeline.servers, 1);
  line.option(
      "--bucket-size", "BYTES",
      "size of gradient buckets (default: an eighth of all gradients, from 64K "
      "to 4M)",
      [&](StringRef given) { return parseBytes(given, pipeline.bucketBytes); });
  line.option("--network", "RATE[,LATENCY]",
              "link speed assumed when ordering collectives, for example "
              "100mbit or 10gbit,20us (default: that of --machine, else 1gbit)",
              [&](StringRef given) { return parseNetwork(given, pipeline); });
  line.option("--machine", "FILE",
              "the cluster to plan for (see partita machines); a plan that "
              "exceeds its devices or memory is refused",
              [&](StringRef given) { return addMachines(given, line); });
  line.option("--speeds", "FILE",
              "plan for the speeds that the ranks of an earlier run of this "
              "model had, from its --metrics file",
              [&](StringRef given) { return setSpeeds(given, line.options); });
  addChoice(line, "--search",
            "search for the plan with the shortest simulated step; auto "
            "(default): unless a grid, split, sync method or plan is given; "
            "on: within what is given; off: data parallel",
            pipeline.search);
  addChoice(line, "--allow", "gossip",
            "search, and choose gossip and its topology where that is faster, "
            "although it changes the algorithm",
            [&](StringRef) { pipeline.allowsGossip = true; });
  line.number("--jitter", "X",
              "in simulations, the standard deviation of a rank's compute time "
              "from step to step, as a share of it (default 0)",
              pipeline.jitter, 0.0, 0.5);
  line.onOff("--ties",
             "give repeated blocks the same sharding in a search (default on)",
             pipeline.ties);
  line.onOff("--overlap", "overlap collectives with computation (default on)",
             pipeline.overlap);
  line.onOff("--priorities",
             "send first what the next step needs first; off: in the order it "
             "becomes ready (default on)",
             pipeline.priorities);
  line.onOff(
      "--overlap-steps",
      "let gradient sync overlap the next step's forward pass (default on)",
      pipeline.overlapSteps);
  line.onOff("--overlap-halos",
             "compute the interior of a spatial shard during its halo exchange "
             "(default on)",
             pipeline.overlapHalos);
}

void addStageOptions(Command &line, dist::PipelineChoice &choice) {
  line.heading("Pipeline parallelism");
  line.option(
      "--pipeline", "N|auto|off",
      "divide the model into N stages of consecutive layers. --ranks is "
      "divided among them, and --grid is the grid of one pipeline "
      "rank; auto (default): as the plan says or the search chooses",
      [&](StringRef given) { return choice.setStages(given); });
  line.option("--stage", "PATTERN=K",
              "put the modules or ONNX nodes that match into stage K, counted "
              "from 0, for example layers.8=1; other layers join the one "
              "before them; may be repeated, later ones win",
              [&](StringRef given) { return choice.addRule(given); });
  addChoice(
      line, "--pipeline-schedule", choicesOf(dist::PipelineOrder()).data(),
      "gpipe: all forward passes first; 1f1b (default): forward and "
      "backward passes in turn; zero-bubble: weight gradients also wait "
      "for idle time",
      [&](StringRef given) { parseChoice(given, choice.order.emplace()); });
  line.integer("--pipeline-warmup", "N",
               "forward passes that a stage runs ahead for each later stage; "
               "more hide slow links, and take more memory (default 1)",
               choice.warmup, 1, dist::PipelineAttr::kMostMicroBatches);
  line.option("--pipeline-placement", "linear|interleaved|v|ends|LIST",
              "the pipeline rank of each stage. On three of them: linear "
              "0,1,2; interleaved 0,1,2,0,1,2; v 0,1,2,2,1,0; ends 0,1,2,0, "
              "which keeps tied embeddings together (default: linear, or "
              "interleaved if there are fewer ranks than stages)",
              [&](StringRef given) { return choice.setPlacement(given); });
  line.option("--pipeline-widths", "N,N...",
              "the size of the grid's first axis in each pipeline rank "
              "(default: --ranks divided evenly)",
              setNumbers(choice.widths, dist::kMaxRanks,
                         "a positive number for each pipeline rank, for "
                         "example 2,1"));
}

/// What is wrong with options of a pipeline that has no stages, or "".
std::string checkStageless(const PipelineOptions &options) {
  const dist::PipelineChoice &choice = options.pipeline;
  if (choice.hasStages() || (choice.stages == 0 && !options.planFile.empty()))
    return "";
  bool mayBeSearched =
      choice.numStages() == 0 && planner::leavesPlanOpen(options);
  for (auto [flag, isGiven] :
       {std::pair("--stage", !choice.rules.empty()),
        std::pair("--pipeline-placement",
                  choice.style || !choice.placement.empty()),
        std::pair("--pipeline-widths", !choice.widths.empty()),
        std::pair("--pipeline-schedule", choice.order.has_value()),
        std::pair("--pipeline-warmup", choice.warmup > 0)})
    if (isGiven && !mayBeSearched)
      return flag +
             std::string(" needs at least two stages; give --pipeline N");
  return "";
}

void addInspectionOptions(Command &line, Inspection &inspection) {
  auto addPassTo = [](std::vector<std::string> &passes) {
    return [&passes](StringRef given) {
      static std::once_flag once;
      std::call_once(once, registerAllPartitaPasses);
      passes.push_back(given.str());
      return PassInfo::lookup(given) ? ""
                                     : "a pass that partita-opt --help lists, "
                                       "such as partita-propagate-splits";
    };
  };
  line.heading("Inspecting the compiler (printed to stderr)");
  line.toggle(
      "--mlir-print-ir-after-all",
      "print the IR after every pass, without the values of large tensors",
      inspection.printsAfterAll);
  line.option("--mlir-print-ir-after", "PASS",
              "print the IR after this pass; may be repeated",
              addPassTo(inspection.printsAfter));
  line.option("--mlir-print-ir-before", "PASS",
              "print the IR before this pass; may be repeated",
              addPassTo(inspection.printsBefore));
  line.toggle("--mlir-timing", "print how long each phase and pass took",
              inspection.timesPasses);
}

} // namespace

void ModelCommand::addModelOptions() {
  addImportOptions(*this, options);
  addTrainingOptions(*this, options);
  addFineTuningOptions(*this, options.pipeline);
  addPlanOptions(*this, options.pipeline);
  addStageOptions(*this, options.pipeline.pipeline);
  options.pipeline.inspection = std::make_shared<Inspection>();
  addInspectionOptions(*this, *options.pipeline.inspection);
}

void ModelCommand::addTargetOptions() {
  heading("Target");
  addChoice(*this, "--target", "cpu|cuda",
            "C++ with oneDNN and MPI (default), or CUDA with cuDNN and NCCL",
            [this](StringRef given) {
              options.pipeline.forGpus = given == "cuda";
              build.target = given == "cuda" ? codegen::Target::cuda
                                             : codegen::Target::cpu;
            });
  option("--arch", "LIST",
         "GPU architectures (default: those of --machine, else sm_80,sm_90)",
         [this](StringRef given) {
           hasArchs = true;
           build.archs.clear();
           for (StringRef arch : llvm::split(given, ','))
             build.archs.push_back(arch.str());
           return given.empty() ? "a value that is not empty" : "";
         });
  text("--cpu-arch", "ARCH",
       "CPU instruction set as in -march, for example x86-64-v3 for a cluster "
       "of different CPUs (default native)",
       build.cpuArch);
}

std::string ModelCommand::check() const {
  const PipelineOptions &pipeline = options.pipeline;
  if (machines.size() > 1 && !comparesMachines)
    return "--machine names " + std::to_string(machines.size()) +
           " machines, expected one; partita simulate compares several";
  if (machines.size() > 1 && options.speeds)
    return "--speeds are those of one machine, but --machine names several";
  if (llvm::Error error = codegen::checkCpuArch(build.cpuArch))
    return llvm::toString(std::move(error));
  if (std::string error = checkTraining(pipeline); !error.empty())
    return error;
  if (pipeline.allowsGossip && pipeline.search == planner::SearchMode::off)
    return "--allow gossip is for the search; with --search off, give --sync "
           "gossip";
  if (!ruleError.empty())
    return ruleError;
  if (std::string error = checkStageless(pipeline); !error.empty())
    return error;
  if (pipeline.pipeline.order == dist::PipelineOrder::gpipe &&
      pipeline.pipeline.warmup > 1)
    return "--pipeline-warmup belongs to 1f1b and zero-bubble; gpipe runs all "
           "forward passes first";
  PipelineOptions checked = pipeline;
  if (comparesMachines) {
    checked.grid.clear();
    checked.ranks = 1;
    checked.pipeline = {};
  }
  return frontend::checkPlanOptions(checked);
}

std::optional<int> ModelCommand::parseWithModel(const Words &words) {
  if (std::optional<int> code = parse(words))
    return code;
  if (operands.size() != 1)
    return usageError("expected one model, found " +
                      std::to_string(operands.size()));
  if (std::string error = check(); !error.empty())
    return usageError(error);
  return std::nullopt;
}

std::optional<int> ModelCommand::parse(const Words &words) {
  std::optional<int> code = Command::parse(words);
  completeMachines();
  return code;
}

void ModelCommand::completeMachines() {
  for (cost::Machine &machine : machines)
    for (cost::DeviceGroup &group : machine.groups)
      isReserved |= group.keepUsableMemory(options.pipeline.forGpus);
  if (!machines.empty())
    options.pipeline.machine = machines.front();
}

bool ModelCommand::matchProfiles(MLIRContext &context) {
  auto namesModel = [](const cost::Machine &machine) {
    return llvm::any_of(machine.groups, [](const cost::DeviceGroup &group) {
      return !group.profile.model.empty();
    });
  };
  if (!options.speeds &&
      (frontend::isIrFile(operands[0]) || llvm::none_of(machines, namesModel)))
    return true;
  frontend::Model model = readModel(context, operands[0], options);
  if (!model.module)
    return false;
  machines.resize(std::max<size_t>(machines.size(), 1));
  machines.front() = *options.pipeline.machine;
  for (cost::Machine &machine : llvm::drop_begin(machines))
    frontend::dropOtherProfiles(machine, model.workload);
  return true;
}

OwningOpRef<ModuleOp> ModelCommand::lower(MLIRContext &context, StringRef path,
                                          Phase last) {
  OwningOpRef<ModuleOp> module =
      frontend::readModel(context, path, options).module;
  if (module && failed(runPhases(*module, last, options.pipeline)))
    return nullptr;
  return module;
}

} // namespace partita::driver
