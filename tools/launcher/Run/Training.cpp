//===- Training.cpp - A run from the model to its weights -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/Training.h"
#include "dialects/Partita/PartitaDialect.h"
#include "runtime/base/Clock.h"
#include "runtime/base/Signals.h"
#include "runtime/checkpoint/Amendment.h"
#include "runtime/checkpoint/Rescue.h"
#include "runtime/io/File.h"
#include "runtime/io/Json.h"
#include "runtime/io/TrainingNotes.h"
#include "runtime/text/ErrorReport.h"
#include "runtime/text/Quantity.h"
#include "runtime/train/job/Outputs.h"
#include "tools/launcher/Jobs/EarlierJob.h"
#include "tools/launcher/Jobs/Process.h"
#include "tools/launcher/Run/Datasets.h"
#include "tools/launcher/Run/OpenChoices.h"
#include "tools/launcher/Run/Privacy.h"
#include "tools/launcher/Run/ProgramCache.h"
#include "tools/launcher/Run/ReplicaSettings.h"
#include "tools/launcher/Run/RunMachine.h"
#include "tools/launcher/Run/RunStart.h"
#include "tools/launcher/Run/Shortages.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <fstream>
#include <nlohmann/json.hpp>
#include <unistd.h>

namespace partita::launch {

namespace fs = std::filesystem;
using Path = CommandLine::Path;

namespace {

/// The exit code of a run that the process of --callback has paused.
constexpr int kPaused = 3;

/// Returns --cache-dir, or the user's cache, or one in the run where there is
/// no writable home.
std::string openCache(const Training &training, const RunDirectory &run) {
  std::string cache = openProgramCache(training.cacheDirectory);
  if (cache.empty()) {
    cache = run.scripts() + "/programs";
    refuseForeign(cache, kCacheAdvice);
    makePrivateFolder(cache);
  }
  return cache;
}

/// The launcher executes the program and the scripts in a run directory.
void refuseForeignRun(const std::string &run) {
  for (const std::string &path : {run, joinPath(run, run_files::kPrivate),
                                  joinPath(run, run_files::kProgram)})
    refuseForeign(path, "give another --run-dir, or --run-dir '" + run +
                            "' if you trust the account");
}

/// Reads the file of --status. All fields stay empty if a rank died or hung.
struct Status {
  explicit Status(const std::string &path) {
    Json json;
    if (!fileExists(path) || parseJson(MappedFile(path).text(), json))
      return;
    outcome = stringOrEmpty(memberOf(json, "outcome"));
    unbalanced = stringOrEmpty(memberOf(json, "unbalanced"));
    entries = stringOrEmpty(memberOf(json, "entries"));
    hasRightKernels = stringOrEmpty(memberOf(json, "kernels")) == "right";
    isOtherRun = stringOrEmpty(memberOf(json, "resumption")) == "refused";
    isRescueUnfit = stringOrEmpty(memberOf(json, "rescue")) == "unfit";
    message = stringOrEmpty(memberOf(json, "message"));
    step = integerOf(memberOf(json, "step")).value_or(0);
  }

  std::string outcome, message, unbalanced, entries;
  int64_t step = 0;
  bool hasRightKernels = false, isRescueUnfit = false, isOtherRun = false;
};

/// Returns the mean seconds of a step in the last job of a run, or 0.
double measuredStepOf(const std::string &metrics) {
  MappedFile file(metrics);
  llvm::StringRef text = file.text();
  size_t begin = text.rfind("{\"training_seconds\"");
  Json closing;
  if (begin == llvm::StringRef::npos ||
      parseJson(text.drop_front(begin).split('\n').first, closing))
    return 0;
  int64_t steps = integerOf(memberOf(closing, "steps")).value_or(0);
  return steps > 0 ? closing.value("training_seconds", 0.0) / double(steps) : 0;
}

std::string describeShrinking(const Placement &placement) {
  const PipelineOptions &options = placement.options;
  std::string text =
      llvm::formatv("planning again for {0} ranks", options.ranks);
  Words dropped = placement.dropped;
  if (options.pipeline.hasStages()) {
    text += llvm::formatv(" in {0} stages", options.pipeline.numStages()).str();
    llvm::erase(dropped, "--pipeline");
  }
  return dropped.empty() ? text
                         : text + ", without " + llvm::join(dropped, " and ");
}

class Supervisor {
public:
  Supervisor(const Training &training, mlir::ModuleOp model);
  int run();

private:
  std::string pathOf(const char *flag) const {
    return flags.find(flag).value_or("");
  }
  void takeUpEarlierJob();
  /// Lets the next plan count on the links as they are now.
  void detectMachine() {
    machine = std::make_unique<RunMachine>(training, *launcher, directory,
                                           *fallbacks);
  }
  /// Makes room for the run, and points its inputs to where they are then.
  void prepareStart();
  void recordOptions();
  void acceptStart();
  CacheKey keyOf(const Placement &placement) const;
  void provideProgram(const Placement &placement);
  plan::Plan installedPlan() const;
  /// Installs a program for the hosts that are left.
  Placement planAndCompile();
  /// Runs the installed program on `devices`, with the checks that are due.
  Ending launch(const Placement &placement, const plan::Plan &compiled);
  /// Corrects the machine after a job that has ended for that, and returns why
  /// the run goes on with a new plan, or "".
  std::string adapt(const Placement &placement, const plan::Plan &compiled,
                    const Ending &ending, const Status &status,
                    const std::optional<JobFault> &fault);
  /// Ends a run whose fault no restart would mend.
  int giveUp(const JobFault &fault, const Ending &ending);
  /// Kernels are checked once for each value of this.
  std::string checkedOn() const;
  /// A job has failed in its first steps, so the next checks its kernels again.
  bool doubtsKernels = false;
  int runWithRestarts();
  void compareWithPrediction(const std::string &metrics) const;

  const Training &training;
  Flags flags;
  codegen::BuildOptions build;
  RunDirectory directory;
  RunStart start;
  /// These are the flags that `prepareStart` has changed.
  Flags movedInputs;
  CommandLine::Words startNotes;
  bool hasRecordedOptions = false;
  const std::string cacheFolder;
  ProgramCache cache{cacheFolder};
  CacheKey inputs;
  std::unique_ptr<Launcher> launcher;
  std::optional<Fallbacks> fallbacks;
  std::unique_ptr<RunMachine> machine;
  std::optional<OpenChoices> choices;
  /// The key of the program in the run directory.
  CacheKey installed;
  /// The last compilation has taken this long.
  double compileSeconds = 0;
  /// This counts the new plans for changed speeds.
  int rebalancings = 0;
  /// True once the search has chosen an exact plan that the sites cannot run.
  bool needsDiloco = false;
};

Supervisor::Supervisor(const Training &training, mlir::ModuleOp model)
    : training(training), flags(training.programFlags), build(training.build),
      directory(training.runDirectory), start(directory, flags),
      cacheFolder(openCache(training, directory)) {
  directory.requireFitness();
  cache.closeEntries();
  inputs.addUser();
  inputs.add(model);
  for (mlir::ModuleOp shape : training.furtherShapes)
    inputs.add(shape);
  inputs.add(training.compileFlags);
  prepareDatasets(flags);
  prepareOutputs(flags);
  checkOutput("-o", training.trainedModel, /*isDirectory=*/false);
  checkOutput("--html", training.report, /*isDirectory=*/false);
  takeUpEarlierJob();
  launcher = training.hosts.empty() ? makeLocalLauncher(training, directory)
                                    : makeMpiLauncher(training, directory);
  launcher->whileRunning = [this] {
    if (!start.isAccepted() && start.hasBegun())
      acceptStart();
  };
  fallbacks.emplace(training, launcher->detectedHosts(), cacheFolder);
  detectMachine();
  if (!machine->architectures.empty() && !training.compileFlags.find("--arch"))
    build.archs = machine->architectures;
  if (build.target == codegen::Target::cpu &&
      !training.compileFlags.find("--cpu-arch")) {
    build.cpuArch = launcher->cpuArch();
    if (build.cpuArch != "native")
      training.say("cpu",
                   "the hosts differ, so compiling for " + build.cpuArch);
  }
}

void Supervisor::takeUpEarlierJob() {
  std::optional<JobRecord> record = JobRecord::read(directory.path());
  // The hosts of a superseded job may be gone for good, so no start waits for
  // them again.
  if (!record || !record->isOpen || record->isSuperseded)
    return;
  // A run directory may come from anywhere, so it chooses no command and no
  // path.
  RemoteOptions remote = training.remote;
  if (std::exchange(remote.areCopies, false)) {
    remote.ssh.clear();
    remote.complete();
  }
  EarlierJob job(*record, directory, remote);
  job.takeUp(withAbsolutePaths(flags));
  for (const std::string &host : job.unreachable)
    training.warn(host);
}

void Supervisor::prepareStart() {
  std::optional<SavedWeights> weights;
  if (std::optional<std::string> given = flags.find("--weights")) {
    if (weights = findWeights(*given); !weights)
      throw Error("--weights: the run '" + *given +
                  "' has saved no weights yet");
    if (weights->path != *given)
      training.say("weights", weights->path + ", " + weights->describe());
  }
  startNotes = start.makeRoom(training.beginsAnew);
  for (Flag &flag : flags) {
    if (!flag.isInput() ||
        (flag.name != "--weights" && flag.name != "--resume"))
      continue;
    std::string place = start.placeOf(
        flag.name == "--weights" && weights ? weights->path : flag.value);
    if (std::exchange(flag.value, place) != place)
      movedInputs.push_back(flag);
  }
  // Changes are accepted for this start, and not for all that use its config.
  if (resumesOwnFolder(flags))
    movedInputs.set({"--resume", "auto"});
  start.setAsideProgram();
}

void Supervisor::recordOptions() {
  if (std::exchange(hasRecordedOptions, true))
    return;
  training.writeConfig(directory.path(), movedInputs);
  recordResultPlaces(directory, flags);
}

void Supervisor::acceptStart() {
  if (start.isAccepted())
    return;
  start.accept();
  recordInputs(directory, flags);
  recordOptions();
  for (const std::string &note : startNotes)
    training.say("note", note);
}

CacheKey Supervisor::keyOf(const Placement &placement) const {
  CacheKey key = inputs;
  key.add(placement);
  key.add(build);
  return key;
}

plan::Plan Supervisor::installedPlan() const {
  return plan::readPlanFile(directory.program() + ".src/plan.json",
                            [](auto, const auto &) {})
      .value_or(plan::Plan());
}

Placement Supervisor::planAndCompile() {
  Placement placement = machine->place(launcher->hosts());
  if (needsDiloco)
    demandDiloco(placement.options);
  bool isFirst = installed.str() == CacheKey().str();
  std::optional<CheckpointIndex> latest;
  if (!isFirst || !training.beginsAnew)
    latest = findLatestIndex(pathOf("--checkpoint"));
  if (!latest && pathOf("--resume") != "auto")
    latest = findLatestIndex(pathOf("--resume"));
  if (!choices)
    choices.emplace(training, placement.options, build,
                    latest ? &*latest : nullptr);
  choices->applyTo(placement.options);
  Placement kept = placement;
  bool continues = latest && keepReplicas(*latest, kept.options);
  // The ranks of a replica must find their shards in its files.
  if (continues && !isFirst && kept.options.zeroGroup > 1 && !kept.options.zero)
    kept.options.zero = installedPlan().zero;
  if (!continues || cache.has(keyOf(placement))) {
    provideProgram(placement);
    if (!continues || mixesAs(installedPlan(), kept.options))
      return placement;
  }
  provideProgram(kept);
  return kept;
}

void Supervisor::provideProgram(const Placement &placement) {
  CacheKey key = keyOf(placement);
  bool isFirst = installed.str() == CacheKey().str();
  if (std::exchange(installed, key).str() == key.str())
    return;
  if (!placement.dropped.empty())
    training.warn(describeShrinking(placement));
  bool showsCompiler =
      llvm::any_of(training.compileFlags, [](const Flag &flag) {
        return flag.name == "--save-temps" ||
               llvm::StringRef(flag.name).starts_with("--mlir-");
      });
  auto compile = [&](const std::string &program) {
    training.say("compiling", "program " + key.str());
    auto before = std::chrono::steady_clock::now();
    Process compiler([&] {
      return training.compile(placement.options, build, program) ? kSuccess
                                                                 : kFailure;
    });
    int code = compiler.wait(throwIfInterrupted);
    throwIfInterrupted();
    if (code != kSuccess)
      throw Error("the compiler failed with exit code " + std::to_string(code) +
                  findShortagesHere(directory, /*forGpus=*/false));
    compileSeconds = secondsSince(before);
  };
  if (showsCompiler)
    cache.add(key, compile);
  else if (!cache.provide(key, compile))
    training.say("cached", "program " + key.str());
  if (training.cacheDirectory.empty())
    refuseForeign(joinPath(cacheFolder, key.str()), kCacheAdvice);
  // Compiling takes long, and a kill meanwhile must find nothing moved.
  if (isFirst)
    prepareStart();
  cache.install(key, directory.program());
}

std::string Supervisor::checkedOn() const {
  const char *avoided = std::getenv(kAvoidRoutesVariable);
  return machine->gpuKinds + (avoided ? avoided : "");
}

Ending Supervisor::launch(const Placement &placement,
                          const plan::Plan &compiled) {
  HostList hosts = hostsFor(placement, compiled);
  training.say("training",
               "in " + training.runDirectory +
                   (hosts.empty() ? "" : " on " + printHosts(hosts)));
  Flags all = flags;
  all.set({"--ask-for-entries", ""});
  fallbacks->applyTo(all);
  if (placement.options.forGpus &&
      (doubtsKernels || !cache.isChecked(installed, checkedOn())))
    all.set({"--check-kernels", ""});
  if (training.adapts && RunMachine::canRebalance(placement) &&
      !isDevice(pathOf("--metrics"))) {
    // Each new plan makes the next one twice as hard to get, so that speeds
    // that come and go, or that no plan can balance, cost few restarts.
    constexpr double kLeastSeconds = 10;
    all.set({"--rebalance-cost",
             std::to_string(std::ldexp(std::max(compileSeconds, kLeastSeconds),
                                       rebalancings))});
  }
  fs::remove(followLinks(pathOf("--status")));
  return launcher->run(hosts, compiled, all);
}

std::string Supervisor::adapt(const Placement &placement,
                              const plan::Plan &compiled, const Ending &ending,
                              const Status &status,
                              const std::optional<JobFault> &fault) {
  if (ending.plan == Ending::spansSites) {
    needsDiloco = true;
    return "only DiLoCo trains through ssh alone";
  }
  if (ending.plan == Ending::isMispriced) {
    detectMachine();
    return "DiLoCo's way through this host is slower than the direct links, "
           "which --relay off would use";
  }
  if (status.isRescueUnfit &&
      fs::remove(joinPath(pathOf("--checkpoint"), kRescueFile)))
    return "the run has to go back to its last checkpoint";
  if (status.outcome == "failed" && status.step == 0 &&
      launcher->rejectNewcomer(status.message))
    return "the job cannot start with the host that has returned";
  if (fault)
    if (std::string found =
            machine->learnMemory(placement, compiled.devices, fault->shortages);
        !found.empty())
      return found + "; the new plan may be slower, and --machine can set the "
                     "memory instead";
  if (status.outcome == "failed")
    return "";
  if (!ending.returnedHost.empty())
    return "host " + ending.returnedHost + " answers again and rejoins";
  if (status.unbalanced.empty())
    return "";
  machine->learnSpeeds(placement, pathOf("--metrics"));
  ++rebalancings;
  return status.unbalanced;
}

int Supervisor::giveUp(const JobFault &fault, const Ending &ending) {
  // Under mpirun, a failing rank ends the others before they can write this.
  writeStatus(pathOf("--status"),
              {kFailure, stepOfNewestCheckpoint(pathOf("--checkpoint")),
               /*savedStep=*/std::nullopt, fault.cause, fault.message,
               /*findings=*/{}});
  training.error("the job cannot run on these GPUs: " + fault.message +
                 ending.shortages +
                 "; partita doctor --full tries them in detail");
  return kFailure;
}

int Supervisor::runWithRestarts() {
  Words initialCheckpoints;
  int64_t restarts = 0;
  // True if the last job has failed in its first steps, and nothing was
  // changed.
  bool hadFailedEarly = false;
  // This is the error of the last job, if its GPU was full.
  std::string shortage;
  for (bool isFirst = true;; isFirst = false) {
    Placement placement;
    try {
      placement = planAndCompile();
    } catch (const Error &error) {
      if (shortage.empty() || SignalWatch::pending())
        throw;
      throw Error(error.what() + ("; the last job found no room: " + shortage));
    }
    if (isFirst) {
      if (!training.amendment.empty())
        amendCheckpoint(pathOf("--checkpoint"), training.amendment);
      initialCheckpoints = listCheckpoints(pathOf("--checkpoint"));
      // With no config to lose, even a launcher that is killed at once leaves
      // one.
      if (!fileExists(directory.pathOf(run_files::kConfig)) &&
          startNotes.empty()) {
        if (!fileExists(inputsRecordOf(directory)))
          recordInputs(directory, flags);
        recordOptions();
      }
    }
    throwIfInterrupted();
    plan::Plan compiled = installedPlan();
    Words earlierCheckpoints = listCheckpoints(pathOf("--checkpoint"));
    const size_t hostsBefore = launcher->hosts().size();
    Ending ending = launch(placement, compiled);
    const bool hasSaved =
        listCheckpoints(pathOf("--checkpoint")) != earlierCheckpoints ||
        ending.hasProgressed;
    if (hasSaved)
      restarts = 0;
    Status status(pathOf("--status"));
    if (!status.entries.empty()) {
      if (!training.addEntries(status.entries))
        return kFailure;
      inputs.add(Flags{{{"--entry", status.entries}}});
      continue;
    }
    // The other ranks take a lost host for a fault of their own.
    const std::optional<JobFault> fault =
        launcher->hosts().size() < hostsBefore
            ? std::nullopt
            : findFault(ending.faultReports, ending.exitCode);
    shortage = fault && fault->cause == Cause::memory ? fault->message : "";
    const bool failsEarly = fault && fault->steps < kStepsOfProof;
    fallbacks->hasTrained |= hasSaved || (fault && fault->steps > 0);
    if (status.outcome == "finished" || (hasSaved && !failsEarly))
      fallbacks->confirm();
    if (status.outcome == "finished" || status.outcome == "paused" ||
        start.hasBegun())
      acceptStart();
    if (status.hasRightKernels)
      cache.markChecked(installed, checkedOn());
    if (status.outcome == "finished")
      return kSuccess;
    if (int signal = SignalWatch::pending())
      return status.outcome == "failed" ? kFailure : 128 + signal;
    if (status.outcome == "paused")
      return kPaused;
    // --resume DIR holds only until this run has a checkpoint of its own.
    if (listCheckpoints(pathOf("--checkpoint")) != initialCheckpoints)
      flags.set({"--resume", "auto"});
    // The replicas' states may be lost with their hosts, and the run must
    // recover unattended.
    if (compiled.isDiloco() && start.isAccepted() &&
        flags.find("--resume") == "auto" &&
        !listCheckpoints(pathOf("--checkpoint")).empty())
      flags.set({"--resume", pathOf("--checkpoint"), Path::input});
    if (std::string reason = adapt(placement, compiled, ending, status, fault);
        !reason.empty()) {
      training.say("note", "planning again, because " + reason);
      hadFailedEarly = false;
      continue;
    }
    if (const bool hadPeerAccess = fallbacks->allowsPeerAccess();
        fault && training.maxRestarts > 0 && fallbacks->recoverFrom(*fault)) {
      if (hadPeerAccess != fallbacks->allowsPeerAccess() &&
          !training.pipeline.machine)
        detectMachine();
      hadFailedEarly = false;
      continue;
    }
    if (status.outcome == "failed" && !ending.shortages.empty())
      training.warn("the job has failed" + ending.shortages);
    if (status.outcome == "failed") {
      // Ranks on other hosts cannot reach the caller's file.
      if (!training.hosts.empty())
        reportToCaller(status.message);
      if (status.isOtherRun && !training.hosts.empty())
        training.say("note", "on this host, that is --resume " +
                                 pathOf("--checkpoint"));
      return kFailure;
    }
    // On a cluster, a signal to the ranks alone means that a host shuts down.
    bool hasHosts = !placement.hosts.empty();
    if (ending.exitCode == kUsage || (status.outcome == "stopped" && !hasHosts))
      return ending.exitCode;
    // A link that has worked may come back. Any other failure of the first
    // steps gets one restart, which tells an accident from a fault.
    const bool mayRecur =
        failsEarly && !(fault->cause == Cause::link && fallbacks->hasTrained);
    doubtsKernels = mayRecur;
    if (std::exchange(hadFailedEarly, mayRecur) && mayRecur)
      return giveUp(*fault, ending);
    std::string ended =
        "the job ended with exit code " + std::to_string(ending.exitCode);
    bool hasNoHosts = hasHosts && launcher->hosts().empty();
    if (hasNoHosts || restarts == training.maxRestarts) {
      training.error(
          ended +
          (hasNoHosts ? " and no host is left"
                      : " and --max-restarts is used up") +
          ending.shortages +
          (listCheckpoints(pathOf("--checkpoint")).empty()
               ? ""
               : "; the checkpoints are in " + pathOf("--checkpoint")));
      return kFailure;
    }
    training.warn(llvm::formatv("{0}; restart {1} of {2}",
                                ended + ending.shortages, ++restarts,
                                training.maxRestarts));
  }
}

void Supervisor::compareWithPrediction(const std::string &metrics) const {
  double predicted = 0, measured = measuredStepOf(metrics);
  std::ifstream(directory.program() + ".src/" + kPredictionFile) >> predicted;
  if (predicted > 0 && measured > 0)
    training.say("step", formatSeconds(measured) + " measured, " +
                             formatSeconds(predicted) + " predicted");
}

int Supervisor::run() {
  int code = runWithRestarts();
  if (!start.isAccepted() || code == kPaused)
    return code;
  std::optional<SavedWeights> result = findResult(training.runDirectory);
  bool isComplete =
      code == kSuccess &&
      training.exportModel(result.value_or(SavedWeights{pathOf("--save")}));
  std::string metrics = pathOf("--metrics");
  if (fs::is_regular_file(metrics) && !fs::is_empty(metrics) &&
      !isDevice(metrics)) {
    compareWithPrediction(metrics);
    isComplete &= training.writeReport(metrics);
  } else if (isDevice(metrics) && !isDevice(training.report)) {
    training.say("note", "there is no report, since that needs a regular file "
                         "as --metrics");
  }
  if (code > 128)
    training.say("stopped", training.beginsAnew
                                ? "to resume, leave out --restart"
                            : training.programFlags.find("--resume") == "auto"
                                ? "the same command resumes the run"
                                : "to resume, leave out --resume");
  if (code != kSuccess) {
    if (result)
      training.offerResult(*result);
    return code;
  }
  launcher->cleanUp();
  return isComplete ? kSuccess : kFailure;
}

} // namespace

void RemoteOptions::complete() {
  llvm::StringRef agents = std::getenv("OMPI_MCA_plm_rsh_agent");
  if (ssh.empty())
    ssh = agents.split(':').first.trim();
  if (ssh.empty())
    ssh = "ssh -o BatchMode=yes -o ServerAliveInterval=30";
}

std::string Training::complete(const std::string &modelName) {
  auto orElse = [](std::string &value, const std::string &fallback) {
    if (value.empty())
      value = fallback;
  };
  if (processes == false && !hosts.empty())
    return "--processes off keeps all ranks on this host; leave out --hosts";
  if (programFlags.find("--own-data") && !hosts.empty() &&
      !pipeline.merged().changesAlgorithm())
    return "--own-data needs replicas; give --sync diloco";
  if (!preparation.empty() && hosts.empty())
    return "--prepare runs on the hosts of --hosts, which is not given";
  if (!amendment.empty() && beginsAnew)
    return "--amend continues a run; leave out --restart";
  expectSteps(programFlags, pipeline);
  isRunNamed = !runDirectory.empty();
  orElse(runDirectory, modelName + ".run");
  auto inRun = [&](const char *name) { return joinPath(runDirectory, name); };
  orElse(trainedModel, inRun(run_files::kOnnx));
  orElse(report, inRun(run_files::kReport));
  remote.complete();
  remote.say = [this](llvm::StringRef verb, const std::string &text) {
    say(verb, text);
  };

  Flags defaults = {
      {{"--checkpoint", inRun(run_files::kCheckpoints), Path::outputDirectory},
       {"--resume", "auto"},
       {"--if-finished", "refuse"},
       {"--try-first", "quick"},
       {"--save", inRun(run_files::kWeights), Path::outputDirectory},
       {"--save-frozen", "auto"},
       {"--metrics", inRun(run_files::kMetrics), Path::outputFile},
       {"--status", inRun(run_files::kStatus), Path::outputFile}}};
  // With --eval or --predict alone, the program would not train.
  if (!programFlags.find("--steps") &&
      (programFlags.find("--eval") || programFlags.find("--eval-data") ||
       programFlags.find("--predict")))
    defaults.push_back({"--epochs", "1"});
  if (programFlags.find("--eval-data") && !programFlags.find("--predict"))
    defaults.push_back({"--eval", ""});
  if (programFlags.find("--early-stopping") ||
      programFlags.find("--best-metric")) {
    defaults.push_back(
        {"--keep-best", inRun(run_files::kBest), Path::outputDirectory});
    defaults.push_back({"--eval-every", "epoch"});
  }
  if (programFlags.find("--lr-schedule") == "plateau")
    defaults.push_back({"--eval-every", "epoch"});
  for (const Flag &flag : defaults)
    if (!programFlags.find(flag.name))
      programFlags.push_back(flag);

  std::optional<std::string> backend = programFlags.find("--channel");
  if (backend == "mpi" && hosts.empty() &&
      !processes.value_or(pipeline.forGpus))
    return "--channel mpi needs processes; give --processes on, or --hosts";
  if (backend == "threads" && !hosts.empty())
    return "--channel threads and --hosts exclude each other";
  if (backend == "nccl" && !pipeline.forGpus)
    return "--channel nccl needs --target cuda";
  if (isDevice(programFlags.find("--status").value_or("")))
    return "--status must name a regular file, which partita train reads";
  std::string problem =
      checkProgramFlags(programFlags, pipeline.forGpus ? "cuda" : "cpu");
  return problem.empty() ? assignSlots(hosts, pipeline) : problem;
}

bool Training::resumesRolesByStorage(mlir::ModuleOp model) const {
  auto settings = model->getAttrOfType<mlir::DictionaryAttr>(kSettingsAttr);
  std::string path = programFlags.find("--resume").value_or("");
  if (path == "auto")
    path = beginsAnew ? "" : programFlags.find("--checkpoint").value_or("");
  if (path.empty() || !settings || !settings.contains(kRolesByUseSetting))
    return false;
  try {
    std::optional<Checkpoint> found = findCheckpoint(path).found;
    return found &&
           found->index.identity.settings.count(kRolesByUseSetting) == 0;
  } catch (const Error &) {
    // The start of the run reports what is wrong with the checkpoint.
    return false;
  }
}

int Training::run(mlir::ModuleOp model) const {
  SignalWatch watch;
  // Where it is ignored, children leave no exit code.
  std::signal(SIGCHLD, SIG_DFL);
  try {
    if (!isRunNamed)
      refuseForeignRun(runDirectory);
    return Supervisor(*this, model).run();
  } catch (const Interrupted &) {
    return 128 + SignalWatch::pending();
  } catch (const std::exception &thrown) {
    error(thrown.what());
    return kFailure;
  }
}

} // namespace partita::launch
