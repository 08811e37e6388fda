//===- Options.cpp - The command line of an emitted program -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The options, their help, and which of them fit together.
//
//===----------------------------------------------------------------------===//

#include "train/job/Options.h"

#include "base/ServerGroups.h"
#include "data/FileNames.h"
#include "data/OpenData.h"
#include "text/CommandLine.h"
#include "text/Quantity.h"
#include "text/Spelling.h"

#include <algorithm>
#include <cctype>
#include <set>
#include <sstream>

using namespace partita;

using Path = CommandLine::Path;

/// Whether a checkpoint remembers an option.
static bool isRecipe(const std::string &name) {
  static const std::set<std::string> names = {"--epochs",
                                              "--steps",
                                              "--seed",
                                              "--no-shuffle",
                                              "--drop-last",
                                              "--lr",
                                              "--lr-schedule",
                                              "--warmup",
                                              "--schedule-steps",
                                              "--min-lr",
                                              "--lr-step-size",
                                              "--lr-gamma",
                                              "--resize",
                                              "--pad",
                                              "--crop",
                                              "--flip",
                                              "--normalize",
                                              "--bgr",
                                              "--interpolation",
                                              "--flip-axes",
                                              "--lr-power",
                                              "--plateau-metric",
                                              "--plateau-patience",
                                              "--plateau-threshold",
                                              "--plateau-threshold-mode",
                                              "--plateau-cooldown",
                                              "--validation-split"};
  return names.count(name) > 0;
}

/// Takes "500", "10m" or "1h30m". Unlike in other quantities, m is minutes.
static bool setCheckpointInterval(const std::string &text, Options &o) {
  static const std::map<std::string, double> units = {
      {"s", 1}, {"sec", 1}, {"m", 60}, {"min", 60}, {"h", 3600}, {"d", 86400}};
  std::istringstream steps(text), times(text);
  if (steps >> o.checkpointSteps && steps.eof())
    return o.checkpointSteps > 0;
  o.checkpointSteps = 0;
  double seconds = 0;
  while (!times.eof()) {
    double number = 0;
    std::string unit;
    for (times >> number >> std::ws; std::isalpha(times.peek());)
      unit += static_cast<char>(std::tolower(times.get()));
    if (number < 0 || units.count(unit) == 0)
      return false;
    seconds += number * units.at(unit);
  }
  o.checkpointSeconds = seconds;
  return seconds > 0;
}

static bool setCallbacks(const std::string &text, Options &o) {
  const std::map<std::string, bool *> switches = {
      {"metrics", &o.asksForMetrics},
      {"epoch", &o.asksAfterEpochs},
      {"optimizer", &o.showsOptimizer}};
  std::istringstream words(text + ',');
  for (std::string word; std::getline(words, word, ',');) {
    if (switches.count(word) == 0)
      return false;
    *switches.at(word) = true;
  }
  return true;
}

double Options::secondsBetweenCheckpoints(double cost) const {
  // Checkpoints may take 5 % of a run. Half of that is left for the copy that
  // partita train makes when rank 0 is on another host.
  constexpr double kUsualSeconds = 600, kShare = 0.025;
  return checkpointSeconds.value_or(std::max(kUsualSeconds, cost / kShare));
}

bool partita::usesNccl(const Program &program, const Options &options) {
  return program.target == "cuda" && program.ranks() > 1 &&
         (options.channel.empty() || options.channel == "nccl");
}

void partita::addProgramOptions(CommandLine &line, Options &o,
                                const Program &program) {
  addDataOptions(line, o.data);

  line.heading("Training", {"training", /*identifiesRun=*/true});
  line.toggle("--own-data",
              "with --sync diloco or gossip: each site has its own samples "
              "under --data and --eval-data, which never leave it",
              o.ownData);
  line.integer("--epochs", "N", "passes over the data (default 1)", o.epochs, 0)
      .common("passes over the data (default 1)")
      .identifiesRun(false);
  line.integer("--steps", "N", "stop after step N of the whole run", o.steps, 0)
      .common("stop after step N of the whole run")
      .identifiesRun(false);
  line.toggle("--drop-last",
              "leave out the samples at the end of each epoch that do not "
              "fill a batch",
              o.dropsLast);
  if (!program.target.empty())
    line.toggle("--ask-for-entries",
                "if a short batch needs an entry of its own, name that in "
                "--status and pause, so that the caller can compile it",
                o.asksForEntries);
  line.integer("--seed", "N",
               "seed of sample order, dropout and synthetic data (default 0)",
               o.seed, 0);
  line.text("--weights", "FILE",
            "start from these parameters (.safetensors, or a directory written "
            "by --save)",
            o.weights, Path::input);
  line.text("--optimizer-state", "FILE",
            "start from this optimizer state (.safetensors); --schedule-table "
            "gives its step count",
            o.optimizerState, Path::input)
      .inGroup("optimizer");

  line.heading("Learning rate and its schedule",
               {"training", /*identifiesRun=*/true});
  std::ostringstream rate;
  rate << "learning rate (default " << o.lr << ")";
  line.number("--lr", "X", rate.str(), o.lr, 0)
      .common(rate.str())
      .inGroup("optimizer");
  o.schedule.addOptions(line);

  line.heading("Checkpoints", {"checkpoints", /*identifiesRun=*/false});
  line.text(
          "--checkpoint", "DIR",
          "write checkpoints to DIR, also at the end and on errors and signals",
          o.checkpoint, Path::outputDirectory)
      .common("write checkpoints to DIR");
  line.custom(
      {"--checkpoint-every", "N",
       "steps between checkpoints, or a time such as 30s or 2h (default 10m, "
       "or "
       "longer if checkpoints would take more than 5 % of the run)",
       [&o](const std::string &given) {
         return setCheckpointInterval(given, o)
                    ? ""
                    : "a positive number of steps, or a time such as 30s, 10m "
                      "or 2h";
       }});
  line.integer("--keep", "N", "keep the last N checkpoints (default 3; 0: all)",
               o.keep, 0);
  line.text("--resume", "DIR",
            "continue from the newest intact checkpoint in DIR; auto: from "
            "that of --checkpoint, if it has one, and only with the same data, "
            "initial weights and settings",
            o.resume)
      .naming(Path::input,
              [](const std::string &given) { return given == "auto"; })
      .common("continue from the newest checkpoint in DIR")
      .identifiesRun(true);
  line.choice(
      "--if-finished", {"note", "refuse"},
      "what to do if a resumed run has no step left, but its data or training "
      "options have changed (default: refuse under --resume auto and "
      "for partita train, else note)",
      o.ifFinished);
  line.choice(
      "--snapshots", {"auto", "shared", "first", "off"},
      "who keeps the in-memory copy that checkpoints are written from. shared: "
      "ranks with the same state keep a shard each; first: one keeps all, and "
      "can save it if the others are lost; off: nobody, and training pauses to "
      "save; auto (default): off if the state is offloaded or too large for "
      "the host, first for up to 32 MiB without a pipeline, else shared",
      o.snapshots);
  line.choice("--shared-files", {"auto", "off"},
              "auto: ranks that see the files of rank 0 write and read their "
              "own shards of checkpoints; off: only rank 0 does (default auto)",
              o.sharedFiles);
  line.text("--site-dir", "DIR",
            "with --sync diloco: where each replica checkpoints its own state, "
            "on its own host (default: the folder sites in --checkpoint)",
            o.siteFolder);

  line.heading("Ranks", {"ranks", /*identifiesRun=*/false});
  line.integer("--ranks", "N",
               "number of ranks; must be what the program was compiled for",
               o.ranks, 1, 1 << 20);
  line.choice("--channel", {"nccl", "mpi", "threads"},
              "communication backend (default on GPUs: nccl, which needs a GPU "
              "for each rank)",
              o.channel);
  line.integer("--threads", "N", "threads per rank (default: cores / ranks)",
               o.threads, 1, 4096);
  if (!program.target.empty())
    line.number(
        "--rebalance-cost", "SECONDS",
        "stop with a checkpoint when unbalanced ranks have cost this much more "
        "than a restart, so that the caller can plan again with --speeds",
        o.rebalanceCost, 0);
  // partita train asks without a target, and gets the options of both.
  if (program.target != "cpu")
    line.onOff("--graphs",
               "replay steps as CUDA graphs (default on for one rank, and for "
               "processes whose steps do not overlap; never with --trace or "
               "--debug-collectives)",
               o.graphs);
  if (program.target != "cpu")
    line.toggle("--autotune",
                "time several algorithms for each convolution and matmul at "
                "the start and keep the fastest, like cudnn.benchmark; "
                "rounding may then differ between runs",
                o.autotune);
  if (program.target != "cuda")
    line.onOff(
        "--comm-thread",
        "overlap communication with computation, on one more thread per rank "
        "(default on, unless all ranks are on this machine and fill its cores)",
        o.commThread);

  line.heading("Evaluation and results",
               {"evaluation and results", /*identifiesRun=*/false});
  line.toggle("--eval", "print loss and accuracy on --data", o.eval)
      .common("print loss and accuracy");
  line.option("--eval-every", "N|epoch",
              "evaluate every N steps or after each epoch, and at the end",
              [&o](const std::string &given) {
                std::string hint;
                o.evalsEachEpoch = isKeyword(given, "epoch");
                o.evalEvery = parseWholeNumber(given, hint).value_or(0);
                return o.evaluatesRegularly()
                           ? ""
                           : "a positive number of steps, or epoch";
              });
  line.choice("--try-first", {"quick", "all", "off"},
              "before the first step, check that the data and the loss suit a "
              "pretrained model, and at the end that the model has not got "
              "worse; all: test for common mistakes even if nothing seems "
              "wrong (default off; for partita train, quick)",
              o.tryFirst);
  line.integer("--top-k", "K", "also report top-K accuracy", o.topK, 1);
  line.text("--keep-best", "DIR",
            "write the parameters of the best evaluation to DIR", o.keepBest,
            Path::outputDirectory);
  o.bestMetric.addOption(
      line, "--best-metric",
      "the metric that selects the best evaluation, such as accuracy or dice "
      "(default loss); losses and errors are minimised, and others maximised");
  line.integer("--early-stopping", "N",
               "stop after N evaluations in a row without improvement",
               o.patience, 1);
  line.text("--predict", "OUT",
            "write the model's outputs: OUT.npy, or a directory with one file "
            "per output",
            o.predict, Path::outputFile);
  line.option(
      "--callback", "metrics,epoch,optimizer",
      "wait for a callback process to score each evaluation's predictions "
      "(metrics), or to read the weights after each epoch (epoch), also with "
      "the optimizer state (optimizer)",
      [&o](const std::string &given) {
        return setCallbacks(given, o)
                   ? ""
                   : "some of metrics, epoch and optimizer, with commas";
      });
  line.integer("--callback-every", "N",
               "let the callback process read the weights every N steps",
               o.callbackEvery, 1);
  line.text("--callback-dir", "DIR",
            "where the callback process finds its requests", o.callbackFolder,
            Path::outputDirectory);
  line.text("--save", "DIR",
            "write the parameters to DIR/parameters.safetensors", o.save,
            Path::outputDirectory)
      .common("write the trained parameters to DIR");
  line.choice("--save-frozen", {"on", "off", "auto"},
              "whether checkpoints and saved parameters include frozen weights "
              "that the model already has; auto: off if most weights are "
              "frozen (default on; for partita train, auto)",
              o.saveFrozen);

  line.heading("Debugging", {"debugging", /*identifiesRun=*/false});
  if (!program.target.empty())
    line.toggle(
        "--self-check",
        "check libraries, devices, links and kernels, instead of training",
        o.selfCheck);
  if (!program.target.empty()) {
    line.toggle("--check-kernels",
                "check the libraries' kernels before the run, and do without "
                "those that are wrong",
                o.checkKernels);
    line.toggle("--libraries",
                "print the versions of the libraries, instead of training",
                o.libraries);
    line.toggle("--list-replicas",
                "print the replica of each rank, instead of training",
                o.listsReplicas);
    line.toggle("--list-data",
                "print the files and folders that the run reads as data, "
                "instead of training",
                o.listsData);
  }
  line.number(
      "--watchdog", "SECONDS",
      "end the job after this long without progress (default 60; 0: never)",
      o.watchdog, 0);
  line.custom({"--debug-collectives", "[=FILE]",
               "check that each collective matches the compiled program's "
               "certificate and the other ranks",
               [&o](const std::string &file) {
                 o.debugCollectives = true;
                 o.certificate = file;
                 return "";
               },
               Path::input});
  line.text("--dump-step", "FILE",
            "write the gradients of the first step (.safetensors)", o.dumpStep,
            Path::outputFile);
  line.toggle("--check-replicas",
              "after training, check that replicated tensors are bitwise equal",
              o.checkReplicas);

  line.heading("Reports", {"reports", /*identifiesRun=*/false});
  line.text("--metrics", "FILE", "write one JSON line per step", o.metrics,
            Path::outputFile);
  line.text("--tensorboard", "DIR", "write the metrics as TensorBoard events",
            o.tensorBoard, Path::outputDirectory);
  line.text("--status", "FILE", "write how the run ended, as JSON", o.status,
            Path::outputFile);
  line.toggle("--grad-norm", "add the global gradient norm to --metrics",
              o.gradientNorm);
  line.integer("--loss-terms-every", "N",
               "add the terms of the loss to --metrics every N steps and after "
               "the last; 0 for never (default 10)",
               o.lossTermsEvery, 0);
  line.integer("--expert-load-every", "N",
               "add each expert's token count to --metrics every N steps and "
               "after the last; 0 for never (default 10)",
               o.expertLoadEvery, 0);
  line.text("--trace", "FILE",
            "write a timeline of all ranks for ui.perfetto.dev, and print how "
            "much communication overlaps computation",
            o.trace, Path::outputFile);
  line.integer("--trace-steps", "N",
               "keep the last N steps in --trace (default 5)", o.traceSteps, 1,
               1000000);
  line.toggle("--quiet", "print errors only", o.quiet);
}

static std::string summaryOf(const Program &program) {
  return "Trains the model '" + program.name + "' on " +
         std::to_string(program.ranks()) +
         (program.ranks() == 1 ? " rank" : " ranks") + rolesForHelp(program) +
         " (" + program.target + "), " + std::to_string(program.globalBatch) +
         " samples per step, with " + program.hyper.optimizer +
         ". Compiled by Partita.";
}

static std::string epilogueOf(const Program &program) {
  return dataHelp(program) +
         "\nThe last batch of an epoch may be short; --drop-last leaves it "
         "out.\n"
         "The order of the samples depends on the seed, never on the number of "
         "ranks.\nExit codes: 0 done, 1 failed, 2 wrong usage, 128 + n stopped "
         "by signal n.\n";
}

void partita::checkOptions(const Options &options) {
  if (!options.data.path.empty() && options.data.synthetic)
    throw UsageError("--data and --synthetic exclude each other");
  if (options.ownData && options.data.synthetic)
    throw UsageError("--own-data and --synthetic exclude each other");
  if (options.ownData && (!options.predict.empty() || options.asksForMetrics))
    throw UsageError(
        std::string(options.asksForMetrics ? "--callback metrics"
                                           : "--predict") +
        " would collect what the model makes of each site's samples, which "
        "--own-data keeps there; predict with the trained model at the site");
  bool hasData = !options.data.path.empty() || options.data.synthetic;
  if (options.trains() && !hasData)
    throw UsageError("nothing to train on, expected --data DIR or "
                     "--synthetic");
  if (!hasData && options.data.evalPath.empty())
    throw UsageError("no data, expected --data DIR, --eval-data DIR or "
                     "--synthetic");
  for (const std::string &path : {options.data.path, options.data.evalPath})
    if (suffixOf(path) == ".py")
      throw UsageError(
          "'" + path + "' is Python code, expected '" + path +
          ":NAME' with the function or class that gives a Dataset");
  if (options.data.workers > 0 && options.data.datasets().empty())
    throw UsageError(
        "--workers is for a Dataset, expected --data FILE.py:NAME; "
        "image files are decoded by --data-threads");
  if (options.data.validationSplit > 0 && !options.data.evalPath.empty())
    throw UsageError("--validation-split and --eval-data exclude each other");
  if (options.data.validationSplit > 0 && !options.data.datasets().empty())
    throw UsageError(
        "--validation-split applies to files; split a Dataset with "
        "torch.utils.data.random_split, and give --eval-data");
  if (options.patience > 0 && !options.evaluatesRegularly())
    throw UsageError(
        "--early-stopping needs evaluations, expected --eval-every N "
        "or --eval-every epoch");
  if (options.schedule.followsPlateaus() && options.trains() &&
      !options.evaluatesRegularly())
    throw UsageError("--lr-schedule plateau needs evaluations, expected "
                     "--eval-every N or --eval-every epoch");
  if ((options.asksForMetrics || options.showsState()) ==
      options.callbackFolder.empty())
    throw UsageError("--callback and --callback-dir need each other");
  if (options.showsOptimizer && !options.showsState())
    throw UsageError("--callback optimizer goes with the weights, expected "
                     "--callback epoch,optimizer or --callback-every N");
  if (options.asksForMetrics && !options.evaluates())
    throw UsageError("--callback metrics needs an evaluation, expected --eval "
                     "or --eval-every N");
  if (!options.optimizerState.empty() && options.schedule.table.empty())
    throw UsageError("--optimizer-state needs the prior_updates of "
                     "--schedule-table; to continue a run, use --resume");
  if (options.bestMetric.name != "loss" && !options.tracksBest())
    throw UsageError("--best-metric is for --keep-best or --early-stopping, "
                     "expected one of them");
  if (!options.data.evalPath.empty() && !options.evaluates() &&
      options.predict.empty())
    throw UsageError("--eval-data is given, and neither --eval nor --predict");
  if (options.gradientNorm && options.metrics.empty() &&
      options.tensorBoard.empty())
    throw UsageError("--grad-norm goes into the metrics file, expected "
                     "--metrics FILE as well");
  if (!options.dumpStep.empty() && !options.trains())
    throw UsageError("--dump-step needs a training step, expected --steps or "
                     "--epochs");
  if (!options.trace.empty() && !options.trains())
    throw UsageError("--trace needs a training step, expected --steps or "
                     "--epochs");
  if (options.resume == "auto" && options.checkpoint.empty())
    throw UsageError(
        "--resume auto continues from --checkpoint DIR, which is not given");
  if (!options.evaluates() && (options.topK > 0 || !options.keepBest.empty()))
    throw UsageError(std::string(options.topK > 0 ? "--top-k" : "--keep-best") +
                     " needs an evaluation, expected --eval or --eval-every N");
  if (!options.keepBest.empty() && options.keepBest == options.save)
    throw UsageError(
        "--save would overwrite --keep-best, expected two directories");
}

std::string partita::checkMetricNames(const Options &options,
                                      const Program &program,
                                      const std::vector<std::string> &more) {
  NameList names = BestMetric::namesOf(program, options.topK);
  names.insert(names.end(), more.begin(), more.end());
  std::string problem = options.bestMetric.checkAmong(names, "--best-metric");
  return problem.empty()
             ? options.schedule.metric.checkAmong(names, "--plateau-metric")
             : problem;
}

static void checkAgainstProgram(const Options &options,
                                const Program &program) {
  if (options.schedule.minimum > options.lr && options.resume.empty() &&
      options.schedule.table.empty())
    throw UsageError(
        "--min-lr is above the learning rate, expected at most --lr");
  if (options.topK > 0 && !program.evalLabelRank)
    throw UsageError("--top-k: this program has no class scores, expected one "
                     "with a cross-entropy loss");
  if (std::string problem = checkMetricNames(options, program);
      !problem.empty() && !options.asksForMetrics)
    throw UsageError(problem);
  if (options.asksForMetrics && program.predictions.empty())
    throw UsageError(
        "--callback metrics: this program has no outputs to predict");
  if (options.gradientNorm && program.gossip && !program.directed.empty())
    throw UsageError("--grad-norm needs the mean gradient of the replicas, "
                     "which muon and adafactor do not keep; leave it out");
  if (options.ownData && !program.gossip && program.ranks() > 1)
    throw UsageError("--own-data needs replicas; compile with --sync diloco");
  if (options.channel == "nccl" && program.target != "cuda")
    throw UsageError("--channel: found 'nccl', expected mpi or threads; this "
                     "program was compiled for CPUs");
  if (options.ranks && options.ranks != program.ranks())
    throw UsageError("--ranks: found " + std::to_string(options.ranks) + ", " +
                     expectedRanks(program, options.ranks));
  if (options.evaluates() && !program.evalLoss)
    throw UsageError(
        "--eval: this program cannot evaluate, its loss is not one "
        "per sample");
  if (!options.predict.empty() && program.predictions.empty())
    throw UsageError("--predict: this program has no outputs to predict");
}

/// Keeps how ranks start. The rest of a run's command line may stay, and has no
/// effect: no file of the run is touched.
static Options forSelfCheck(const Options &given) {
  // Leaves time to name a stall within a minute.
  constexpr double kWatchdog = 40;
  Options kept;
  kept.channel = given.channel;
  kept.threads = given.threads;
  kept.commThread = given.commThread;
  kept.weights = given.weights;
  kept.quiet = given.quiet;
  kept.watchdog =
      given.watchdog == Options().watchdog ? kWatchdog : given.watchdog;
  kept.selfCheck = true;
  return kept;
}

Options partita::parseOptions(int argc, const char *const *argv,
                              const Program &program) {
  Options options;
  options.lr = program.hyper.lr;
  std::string executable = argc > 0 ? argv[0] : "train";
  CommandLine line(
      executable,
      "--data DIR [options]  (ranks are threads)\n       mpirun -np " +
          std::to_string(program.ranks()) + " " + executable +
          " --data DIR [options]  (ranks are processes)",
      summaryOf(program));
  addProgramOptions(line, options, program);
  line.leadWith({"--data", "--epochs", "--lr", "--save"});
  line.epilogue(epilogueOf(program));
  CommandLine::Outcome outcome =
      line.parseSilently({argv + (argc > 0), argv + argc});
  if (!outcome.error.empty())
    throw UsageError(outcome.error);
  options.help = outcome.output;
  if (!options.help.empty() || options.libraries || options.listsReplicas ||
      options.listsData)
    return options;
  if (options.selfCheck) {
    checkAgainstProgram(options, program);
    return forSelfCheck(options);
  }
  for (const auto &[name, value] : outcome.given) {
    if (isRecipe(name))
      options.recipe[name] = value;
    if ((name == "--checkpoint-every" || name == "--keep") &&
        options.checkpoint.empty())
      throw UsageError(name + " needs a directory, expected --checkpoint DIR");
  }
  checkOptions(options);
  checkAgainstProgram(options, program);
  return options;
}

void partita::adoptRecipe(Options &options,
                          const std::map<std::string, std::string> &recipe,
                          const Program &program) {
  bool hasLength = options.steps || options.epochs || !options.trains();
  CommandLine::Words words;
  for (const auto &[name, value] : recipe) {
    if (!isRecipe(name) ||
        (hasLength && (name == "--steps" || name == "--epochs")) ||
        !options.recipe.emplace(name, value).second)
      continue;
    words.push_back(name);
    if (!value.empty())
      words.back().append("=").append(value);
  }
  options.adopted = words;
  CommandLine line("", "", "");
  addProgramOptions(line, options, program);
  if (std::string error = line.parseSilently(words).error; !error.empty())
    throw Error("in the checkpoint's index: " + error);
}
