//===- Train.cpp - partita train ------------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "AttentionAdvice.h"
#include "Compile.h"
#include "Config.h"
#include "HostOptions.h"
#include "Join.h"
#include "OptionsJson.h"
#include "RestEntries.h"
#include "Results.h"
#include "codegen/Program/FileDigests.h"
#include "dialects/NN/IR/AbsentValues.h"
#include "runtime/io/Json.h"
#include "tools/launcher/Rendezvous/Copies.h"
#include "tools/launcher/Run/NetworkConsent.h"
#include "tools/launcher/Run/OpenChoices.h"
#include "tools/launcher/Run/RunGpus.h"
#include "tools/launcher/Run/Training.h"
#include "llvm/Support/FileSystem.h"
#include "llvm/Support/FormatVariadic.h"
#include <nlohmann/json.hpp>

namespace partita::driver {

namespace {

constexpr char kTrainDefaults[] = R"(defaults, in the run directory:
  --checkpoint checkpoints --resume auto --save weights --save-frozen auto
  --metrics metrics.jsonl --status status.json --if-finished refuse
  --try-first quick
and with --best-metric or --early-stopping:
  --keep-best best --eval-every epoch

A model from partita-torch export is also saved in its original format: in
RUN/adapter for PEFT after --lora, otherwise in RUN/model for from_pretrained.
With --keep-best, these results are those of the best step.

SIGTERM or Ctrl-C saves a checkpoint and exits with 128 + the signal's number.
The same command then resumes, as does partita train --config RUN/config.yaml.
partita export RUN writes the result so far, and --restart starts over.
Other data, weights or settings are refused; --resume RUN/checkpoints continues
with them on purpose.

If srun, torchrun or a Kubernetes job starts this command several times, these
copies join into one run.

partita train --print-options ... checks the options, and prints them as JSON.
partita train --print-gpus ... does the same for the GPUs that the run would get,
and --print-network for the network between its hosts.
)";

class DriverTraining : public launch::Training {
public:
  DriverTraining(Command &line, Compilation &compiler)
      : line(line), compiler(compiler) {}

  bool compile(const PipelineOptions &options,
               const codegen::BuildOptions &target,
               const std::string &program) const override {
    compiler.options.pipeline = options;

    compiler.build = target;
    compiler.output = program;
    compiler.isIntermediate = true;
    compiler.predictionFile = launch::kPredictionFile;
    bool isCompiled = compiler.run(*model, *shapes) == kSuccess;
    // This runs in a child process, which ends without destructors.
    options.inspection->report();
    return isCompiled;
  }

  std::string
  settleAttention(PipelineOptions &options,
                  const codegen::BuildOptions &target) const override {
    compiler.planForLinkedCudnn();
    return chooseAttention(
        *model->module, options,
        {gpusFor(options.machine, target.archs), compiler.sampleLength});
  }

  void writeConfig(const std::string &directory,
                   const launch::Flags &inputs) const override {
    for (auto &[name, value] : line.givenOptions)
      value = inputs.find(name).value_or(value);
    if (llvm::Error fault = writeRunConfig(line, compiler, directory))
      warn("the run's options are not saved: " + toString(std::move(fault)));
  }

  bool exportModel(const launch::SavedWeights &weights) const override {
    return results().write(*model->module.get().getContext(), weights);
  }

  void offerResult(const launch::SavedWeights &weights) const override {
    results().offer(weights);
  }

  bool writeReport(const std::string &metrics) const override {
    if (!writeTrainingReport(compiler.modelName(), metrics,
                             programFlags.find("--trace").value_or(""),
                             runDirectory + "/program/train.src", report))
      return false;
    say("report", report);
    return true;
  }

  void say(llvm::StringRef verb, const std::string &text) const override {
    compiler.say() << llvm::formatv("{0,-9} {1}\n", verb, text).str();
  }
  void warn(const std::string &text) const override {
    llvm::errs() << "partita: warning: " + text + "\n";
  }
  void error(const std::string &text) const override { fail(text); }

  const frontend::Model *model = nullptr;
  FurtherShapes *shapes = nullptr;
  bool wantsOnnx = false, isLarge = false;

private:
  RunResults results() const {
    return {compiler.operands[0], runDirectory, trainedModel,
            !wantsOnnx,           isLarge,      compiler.say()};
  }

  Command &line;
  Compilation &compiler;
};

void addRunOptions(Command &line, launch::Training &training) {
  using Path = CommandLine::Path;
  line.heading("Run", {"run", /*identifiesRun=*/false});
  line.text("--run-dir", "DIR",
            "the run directory, which holds the outputs (default: MODEL.run, "
            "in the working directory)",
            training.runDirectory, Path::outputDirectory)
      .common("the output directory (default: MODEL.run)");
  line.toggle(
      "--restart",
      "start over instead of resuming; the old run is kept in RUN/earlier",
      training.beginsAnew);
  line.text("--amend", "DIR",
            "before resuming a run that --callback has paused: replace tensors "
            "of its checkpoint with those in DIR",
            training.amendment, Path::input);
  line.text("-o", "TRAINED.onnx",
            "the trained model (default: trained.onnx in the run directory, "
            "unless it is a pretrained model of more than 500 million "
            "parameters)",
            training.trainedModel, Path::outputFile)
      .common("the trained model (default: in the run directory)");
  line.text("--html", "FILE",
            "the report with the run's curves, and with --trace its timeline "
            "(default: report.html in the run directory)",
            training.report, Path::outputFile);
  line.text(
      "--cache-dir", "DIR",
      "the cache of compiled programs (default: ~/.cache/partita/programs)",
      training.cacheDirectory, Path::outputDirectory);
  line.integer("--max-restarts", "N",
               "how many times to restart from the same checkpoint after a "
               "rank or host is lost; 0 also disables the fallbacks after a "
               "failed start on GPUs (default 3)",
               training.maxRestarts, 0);
  line.onOff(
      "--processes",
      "without --hosts: give each rank a process, through mpirun, rather "
      "than a thread (default on for several GPUs)",
      training.processes);
  line.onOff("--adapt",
             "let a lost host rejoin when it answers again, and replan after a "
             "lasting change in the ranks' speeds (default on)",
             training.adapts);
  line.onOff("--relay",
             "with DiLoCo: run one job per site, and relay their traffic "
             "through this host over ssh; off: all hosts are one job and "
             "connect directly (default on)",
             training.relays);
  line.text("--prepare", "COMMAND",
            "a shell command that each host runs in its login directory when "
            "it joins the run, for instance to make its --own-data",
            training.preparation);
  addHostOptions(
      line,
      "run N ranks on each host through mpirun; copies the program, and the "
      "data where it is missing (default: ranks are threads)",
      training.hosts, training.remote);
}

/// Adds the defaults to what `line` has read. Returns why the options do not
/// fit together, or "".
std::string completeOptions(const Command &line, Compilation &compiler,
                            DriverTraining &training) {
  if (line.operands.size() != 1 || frontend::isIrFile(line.operands[0]))
    return "expected one ONNX model";
  for (const launch::Flag &flag : training.programFlags)
    if (flag.name == "--seed" || flag.name == "--quiet")
      compiler.parseSilently({flag.word()});
  for (const launch::Flag &flag : training.compileFlags)
    compiler.givenOptions.emplace_back(flag.name, flag.value);
  compiler.operands = line.operands;
  compiler.completeMachines();
  compiler.options.pipeline.mustLearn =
      !training.programFlags.find("--predict");
  training.pipeline = compiler.options.pipeline;
  training.build = compiler.build;
  training.wantsOnnx = !training.trainedModel.empty();
  if (std::string unfit = copies::useJoinedHosts(training); !unfit.empty())
    return unfit;
  std::string incomplete = training.complete(compiler.modelName());
  compiler.options.pipeline = training.pipeline;
  for (const std::string &error :
       {compiler.check(), compiler.checkTarget(), incomplete})
    if (!error.empty())
      return error;
  if (llvm::sys::fs::equivalent(line.operands[0], training.trainedModel))
    return "-o names the model itself, which a resumed run needs unchanged";
  return "";
}

/// Gives a run without a model its hosts and their slots. Returns a usage
/// error, or "".
std::string settleHosts(Compilation &compiler, DriverTraining &training) {
  compiler.completeMachines();
  training.pipeline = compiler.options.pipeline;
  training.build = compiler.build;
  training.remote.complete();
  std::string unfit = copies::useJoinedHosts(training);
  return unfit.empty() ? launch::assignSlots(training.hosts, training.pipeline)
                       : unfit;
}

/// Prints as JSON whether a run with these options may connect its hosts.
int printNetwork(Command &line, const Words &words, Compilation &compiler,
                 DriverTraining &training) {
  std::string error = line.read(words).error;
  if (error.empty())
    error = settleHosts(compiler, training);
  if (!error.empty())
    return line.usageError(error);
  llvm::Expected<std::string> refusal = launch::foreseeNetwork(training);
  if (!refusal)
    return fail(toString(refusal.takeError()));
  llvm::outs() << dumpJson({{"refusal", *refusal}}, /*indent=*/1) << '\n';
  return kSuccess;
}

/// Prints as JSON what a run on GPUs with the options of `words` would find.
int printGpus(Command &line, llvm::ArrayRef<std::string> words,
              Compilation &compiler, DriverTraining &training) {
  auto takes = [&](const char *word) {
    bool isFirst = !words.empty() && words.front() == word;
    words = words.drop_front(isFirst);
    return isFirst;
  };
  launch::GpuCaller caller;
  caller.takesAll = takes("--all");
  caller.holdsGpus = takes("--held");
  if (std::string error = line.read(words.vec()).error; !error.empty())
    return line.usageError(error);
  caller.mayTakeCpu = !std::exchange(compiler.options.pipeline.forGpus, true);
  if (std::string unfit = settleHosts(compiler, training); !unfit.empty())
    return line.usageError(unfit);
  llvm::Expected<launch::GpuForecast> found =
      launch::foreseeGpus(training, caller);
  if (!found)
    return fail(toString(found.takeError()));
  Json gpus = Json::array();
  for (const launch::Gpu &gpu : found->gpus)
    gpus.push_back({{"compute_capability", gpu.capability},
                    {"exclusive", gpu.mode == launch::Gpu::Mode::exclusive}});
  const Json answer = {{"can_build", found->verdict.canBuild},
                       {"gpus", std::move(gpus)},
                       {"notes", found->verdict.notes},
                       {"refusal", found->verdict.refusal}};
  llvm::outs() << dumpJson(answer, /*indent=*/1) << '\n';
  return kSuccess;
}

int train(Command &line, Compilation &compiler, DriverTraining &training) {
  if (std::string conflict = completeOptions(line, compiler, training);
      !conflict.empty())
    return line.usageError(conflict);
  if (std::string error = compiler.settleEntries(); !error.empty())
    return line.usageError(error);
  for (const std::string &meaning : compiler.describeShortForms())
    training.say("machine", meaning);
  // Importing may take long, and the run would stop an earlier job of its own.
  llvm::Expected<std::string> refusal = launch::foreseeNetwork(training);
  if (!refusal || !refusal->empty())
    return fail(refusal ? *refusal : toString(refusal.takeError()));

  training.speeds = std::exchange(compiler.options.speeds, {});

  frontend::Context context(/*showRemarks=*/compiler.build.verbose);
  frontend::Model model =
      readModel(context, line.operands[0], compiler.options);
  if (model.module && training.resumesRolesByStorage(*model.module)) {
    training.say("note",
                 "the run goes on training all initializers and nothing else, "
                 "as it began; --restart trains what layers use as weights");
    compiler.options.import.findsWeightsByStorage = true;
    model = readModel(context, line.operands[0], compiler.options);
  }
  if (!model.module)
    return kFailure;
  if (std::string absent = nn::describeAbsentValues(*model.module);
      !absent.empty() && !training.programFlags.find("--weights"))
    return fail(line.operands[0] + ": " + absent);
  // These digests are part of the cache's key, and every compilation of the run
  // checks them before it writes weights.
  codegen::recordFileDigests(*model.module, codegen::LinkedBytes::none);
  FurtherShapes furtherShapes;
  addRestEntries(training, compiler, furtherShapes, *model.module);
  if (!furtherShapes.read(compiler.entries, line.operands[0], compiler.options,
                          *model.module))
    return kFailure;
  for (const FurtherShape &each : furtherShapes.all())
    training.furtherShapes.push_back(*each.module);
  training.shapes = &furtherShapes;
  training.model = &model;
  compiler.sampleLength = launch::meanSampleLength(training.programFlags);
  constexpr int64_t kLargeModel = 500'000'000;
  training.isLarge =
      model.report.readsHubWeights &&
      frontend::countParameters(*model.module).first > kLargeModel;
  training.pipeline = compiler.options.pipeline;
  int code = training.run(*model.module);
  // A closed terminal must not change the exit code.
  llvm::errs().clear_error();
  return code;
}

} // namespace

int runTrain(const Words &words) {
  Compilation compiler("train", "", "");
  compiler.addModelOptions();
  compiler.addTargetOptions();
  compiler.addBuildOptions();
  Command line(
      "train", "MODEL.onnx --data DIR [options]",
      "Compiles a model, trains it and exports the result. Resumes from the "
      "last checkpoint, also after a rank or a host is lost. Takes the options "
      "of partita compile and of the compiled program.");
  DriverTraining training(line, compiler);
  addRunOptions(line, training);
  line.addConfigOption();
  // Both know the first three. They go to the program, so that a cached one
  // stays valid. The others make a function, which is no program to run.
  borrowOptions(line, compiler, training.compileFlags,
                {"--lr", "--seed", "--quiet", "--function", "--gradients",
                 "--function-mode", "--weights-layout", "--data-layout"});
  borrowProgramOptions(line, training.programFlags,
                       PipelineOptions::kDefaultLr);
  // The run directory gives these their defaults, so few users need them.
  for (const char *name : {"--checkpoint", "--resume", "--save"})
    line.find(name)->brief.clear();
  line.leadWith({"--data", "--batch", "--epochs", "--loss", "--optimizer",
                 "--lr", "--eval-data", "-o"});
  line.epilogue(kTrainDefaults);
  // This is no declared option, which a config file could give as well.
  if (!words.empty() && words.front() == "--print-options")
    return printOptions(line, {words.begin() + 1, words.end()}, [&] {
      if (line.operands.empty())
        line.operands.push_back("model.onnx");
      return completeOptions(line, compiler, training);
    });
  if (!words.empty() && words.front() == "--print-gpus")
    return printGpus(line, llvm::ArrayRef(words).drop_front(), compiler,
                     training);
  if (!words.empty() && words.front() == "--print-network")
    return printNetwork(line, {words.begin() + 1, words.end()}, compiler,
                        training);
  if (std::optional<int> code = line.parse(words))
    return *code;
  auto work = [&] { return train(line, compiler, training); };
  std::optional<Launch> launch = findCopies();
  if (launch && training.hosts.empty())
    return runOnce(*launch, line, training.remote, work);
  if (launch && launch->rank > 0)
    return line.usageError(llvm::formatv(
        "this is copy {0} of {1} that {2} has started, and each would start a "
        "job on --hosts; leave that out, and the copies become one job",
        launch->rank, launch->size, launch->launcher));
  if (int nodes = nodesOfBatchScript();
      nodes > 1 && training.hosts.empty() && !copies::haveJoined())
    training.warn(llvm::formatv(
        "Slurm has given this job {0} nodes, and the run uses only this one; "
        "start the command with srun",
        nodes));
  if (launch)
    setenv(kCopiesVariable, "off", /*replace=*/1);
  forgetScheduler();
  return work();
}

} // namespace partita::driver
