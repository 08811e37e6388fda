//===- ModelCommand.cpp - subcommands that take a model -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "ModelCommand.h"
#include "AttentionAdvice.h"
#include "StoredFlags.h"
#include "codegen/Program/LinkedLibraries.h"
#include "dialects/Partita/HiddenDiagnostics.h"
#include "dialects/Partita/PartitaDialect.h"
#include "passes/Analysis/Calibration/MachineShortForm.h"
#include "passes/Analysis/Cost/PlannedCudnn.h"
#include "passes/Phases/PhaseFlags.h"
#include "passes/Train/RuleText.h"
#include "tools/frontend/ModelFlags.h"
#include "tools/frontend/Workload.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;

namespace partita::driver {

namespace {

/// What is wrong with the options of the loss taken together, or "".
std::string checkLoss(const PipelineOptions &pipeline) {
  llvm::SmallVector<TermRule> terms = parseTerms(pipeline.lossTerms);
  if (!terms.empty() && !pipeline.output.empty())
    return "--loss TENSOR=KIND and FILE.onnx name their tensors themselves; "
           "leave out --output";
  auto has = [&](llvm::StringRef kind) {
    return pipeline.loss == kind ||
           llvm::any_of(
               terms, [&](const TermRule &term) { return term.kind == kind; });
  };
  bool hasClasses = has("cross_entropy") || has("causal_lm");
  std::string loss =
      terms.empty() ? pipeline.loss : llvm::join(pipeline.lossTerms, " and ");
  for (auto [flag, isGiven] :
       {std::pair("--ignore-index", pipeline.ignoreIndex.has_value()),
        std::pair("--label-smoothing", pipeline.labelSmoothing > 0),
        std::pair("--class-weights", !pipeline.classWeights.empty())})
    if (isGiven && !hasClasses)
      return std::string(flag) +
             " belongs to --loss cross_entropy and causal_lm, not to " + loss;
  if (pipeline.outputKind != OutputKind::automatic && !hasClasses &&
      !has("bce"))
    return "--output-kind belongs to --loss cross_entropy, causal_lm and bce, "
           "not to " +
           loss;
  if (pipeline.huberDelta && !has("huber"))
    return "--huber-delta belongs to --loss huber, not to " + loss;
  if (pipeline.dpoBeta && !has("dpo"))
    return "--dpo-beta belongs to --loss dpo, not to " + loss;
  return checkTerms(pipeline.lossTerms);
}

/// What is wrong with the options of training taken together, or "".
std::string checkTraining(const PipelineOptions &pipeline) {
  if (std::string fault = checkLoss(pipeline); !fault.empty())
    return fault;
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
  if (pipeline.foldsLoraScale.value_or(false) && pipeline.lora.empty())
    return "--fold-lora-scale needs --lora PATTERN=RANK";
  if (pipeline.loraDropout > 0 && pipeline.lora.empty())
    return "--lora-dropout needs --lora PATTERN=RANK";
  if (!pipeline.unfreeze.empty() && pipeline.freeze.empty() &&
      pipeline.lora.empty())
    return "--unfreeze needs --freeze or --lora; to train nothing else, add "
           "--freeze '*'";
  const nn::Optimizer &optimizer = *nn::findOptimizer(pipeline.optimizer);
  std::vector<const nn::Optimizer *> inUse = {&optimizer};
  for (StringRef text : pipeline.groups)
    if (std::string expected = GroupRule().parse(text, inUse);
        !expected.empty())
      return ("option --group: found '" + text + "', expected " + expected)
          .str();
  return optimizer.check(pipeline.hyperparameters, /*asFlags=*/true);
}

/// What is wrong with options of a pipeline that has no stages, or "".
std::string checkStageless(const PipelineOptions &options) {
  const dist::PipelineChoice &choice = options.pipeline;
  if (choice.hasStages() || (options.layout && options.layout->pp > 1) ||
      (choice.stages == 0 && !options.planFile.empty()))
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

} // namespace

void ModelCommand::addModelOptions() {
  frontend::bindModelOptions(*this, options, machines, entries.dimLists);
  entries.bind(*this);
  addConfigOption();
}

void ModelCommand::addTargetOptions() {
  heading("Target", {"target", /*identifiesRun=*/false});
  bindTargetOption(*this, options.pipeline);
  option("--arch", "LIST",
         "GPU architectures (default: those of --machine, else sm_80,sm_90)",
         [this](StringRef given) {
           hasArchs = true;
           build.archs.clear();
           for (StringRef arch : llvm::split(given, ','))
             build.archs.push_back(arch.str());
           return given.empty() ? "a value that is not empty" : "";
         })
      .commaSeparated();
  option("--cudnn", "VERSION",
         "the cuDNN version to plan for (default: the linked one when building "
         "a program, else 9.28)",
         [](StringRef given) {
           std::size_t version = codegen::parseCudnnVersion(given);
           if (version)
             cost::planForCudnn(version);
           return version ? "" : "a version such as 9.28";
         });
  text("--cpu-arch", "ARCH",
       "CPU instruction set as in -march, for example x86-64-v3 for a cluster "
       "of different CPUs (default native)",
       build.cpuArch);
}

void ModelCommand::planForLinkedCudnn() const {
  codegen::BuildOptions forGpus = build;
  forGpus.target = codegen::Target::cuda;
  if (std::size_t linked = codegen::LinkedLibraries(forGpus).cudnnVersion();
      linked && !cost::plannedCudnn())
    cost::planForCudnn(linked);
}

std::string ModelCommand::check() const {
  const std::string conflict = findConflict();
  if (conflict.empty() || inheritedFlags.empty())
    return conflict;
  return conflict + "; the IR's '" + kRequestAttr.str() + "' adds " +
         llvm::join(inheritedFlags, " ") + ", which you can delete there";
}

std::string ModelCommand::findConflict() const {
  const PipelineOptions &pipeline = options.pipeline;
  if (machines.size() > 1 && !comparesMachines)
    return "--machine names " + std::to_string(machines.size()) +
           " machines, expected one; partita plan and partita simulate "
           "compare several, such as '" +
           machines[0].name + "' and '" + machines[1].name + "'";
  if (machines.size() > 1 && options.speeds)
    return "--speeds are those of one machine, but --machine names several";
  if (llvm::Error error = codegen::checkCpuArch(build.cpuArch))
    return llvm::toString(std::move(error));
  if (std::string error = checkFunctionOptions(pipeline); !error.empty())
    return error;
  if (std::string error = checkTraining(pipeline); !error.empty())
    return error;
  if (std::string method = pipeline.allowsGossip   ? "gossip"
                           : pipeline.allowsDiloco ? "diloco"
                                                   : "";
      !method.empty() && pipeline.search == planner::SearchMode::off)
    return "--allow " + method +
           " is for the search; with --search off, give --sync " + method;
  if (pipeline.mixEvery > 0 && pipeline.outer.delay > pipeline.mixEvery)
    return "--mix-delay: found " + std::to_string(*pipeline.outer.delay) +
           ", expected at most the " + std::to_string(pipeline.mixEvery) +
           " steps of --mix-every";
  if (std::string error = checkStageless(pipeline); !error.empty())
    return error;
  if (pipeline.pipeline.order == dist::PipelineOrder::gpipe &&
      pipeline.pipeline.warmup > 1)
    return "--pipeline-warmup belongs to 1f1b and zero-bubble; gpipe runs all "
           "forward passes first";
  PipelineOptions checked = pipeline;
  if (comparesMachines) {
    checked.grid.clear();
    checked.layout.reset();
    checked.ranks = 1;
    checked.pipeline = {};
  }
  return frontend::checkPlanOptions(checked);
}

std::string ModelCommand::settleEntries() {
  std::string error = entries.complete(operands[0], options);
  if (error.empty())
    entries.chooseLeader(operands[0], options);
  return error;
}

void ModelCommand::noteAttention() const {
  if (!attentionChoice.empty())
    llvm::errs() << "partita: note: attention is " << attentionChoice << '\n';
}

void ModelCommand::settleAttention() {
  if (options.pipeline.attention != AttentionMode::automatic)
    return;
  // The command reads the model again, and reports its faults then.
  frontend::Context context;
  const HideDiagnostics hidden(&context);
  frontend::ModelOptions copy = options;
  const frontend::Model model = readModel(context, operands[0], copy);
  if (!model.module)
    return;
  const PipelineOptions open = options.pipeline;
  attentionChoice = chooseAttention(*model.module, options.pipeline,
                                    {gpusFor(open.machine, build.archs)});
  if (machines.size() < 2)
    return;
  // Each machine of a comparison gets the choice that it would get alone.
  attentionOfMachines = {options.pipeline.attention};
  for (const cost::Machine &machine : llvm::drop_begin(machines)) {
    PipelineOptions own = open;
    own.machine = machine;
    const std::string choice =
        chooseAttention(*model.module, own, {gpusFor(machine, build.archs)});
    attentionOfMachines.push_back(own.attention);
    if (attentionChoice.empty())
      attentionChoice = choice;
  }
}

std::optional<int> ModelCommand::parseWithModel(const Words &words) {
  if (std::optional<int> code = parse(words))
    return code;
  if (operands.size() != 1)
    return usageError("expected one model, found " +
                      std::to_string(operands.size()));
  if (std::string error = check(); !error.empty())
    return usageError(error);
  if (std::string error = settleEntries(); !error.empty())
    return usageError(error);
  settleAttention();
  return std::nullopt;
}

std::optional<int> ModelCommand::parse(const Words &words) {
  std::optional<int> code = Command::parse(words);
  if (!code && operands.size() == operandsBeforeModel + 1 &&
      frontend::isIrFile(operands.back()) &&
      !adoptRequest(*this, operands.back()))
    return kFailure;
  completeMachines();
  if (!code &&
      !llvm::is_contained(llvm::make_first_range(givenOptions), "--quiet"))
    for (const std::string &meaning : describeShortForms())
      llvm::errs() << "partita: note: " << meaning << '\n';
  return code;
}

Words ModelCommand::describeShortForms() const {
  Words meanings;
  for (const auto &[name, value] : givenOptions)
    if (name == "--machine" && cost::isShortForm(value))
      if (auto form = llvm::expectedToOptional(cost::expandShortForm(value)))
        meanings.push_back(form->meaning);
  return meanings;
}

void ModelCommand::completeMachines() {
  build.target =
      options.pipeline.forGpus ? codegen::Target::cuda : codegen::Target::cpu;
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
