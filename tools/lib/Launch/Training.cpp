//===- Training.cpp - A run from the model to its weights -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/Training.h"
#include "runtime/base/Signals.h"
#include "runtime/io/File.h"
#include "runtime/io/Json.h"
#include "runtime/train/Outputs.h"
#include "tools/lib/Launch/Launcher.h"
#include "tools/lib/Launch/Process.h"
#include "tools/lib/Launch/ProgramCache.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/Path.h"
#include <nlohmann/json.hpp>
#include <unistd.h>

namespace partita::launch {

namespace fs = std::filesystem;
using Path = CommandLine::Path;

namespace {

/// The user's cache, or one in the run where there is no writable home.
std::string defaultCache(const RunDirectory &run) {
  llvm::SmallString<128> cache;
  std::error_code ignored;
  if (llvm::sys::path::cache_directory(cache)) {
    cache += "/partita/programs";
    fs::create_directories(cache.c_str(), ignored);
  }
  return access(cache.c_str(), W_OK) == 0 ? cache.c_str()
                                          : run.path() + "/.partita/programs";
}

/// How the ranks say that they ended; "" if one died or hung.
std::string outcomeIn(const std::string &status) {
  if (!fileExists(status))
    return "";
  Json json;
  if (parseJson(MappedFile(status).text(), json))
    return "";
  return stringOrEmpty(memberOf(json, "outcome"));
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
  void provideProgram(const Placement &placement);
  int runWithRestarts();

  const Training &training;
  Flags flags;
  codegen::BuildOptions build;
  RunDirectory directory;
  ProgramCache cache;
  CacheKey inputs;
  std::unique_ptr<Launcher> launcher;
};

Supervisor::Supervisor(const Training &training, mlir::ModuleOp model)
    : training(training), flags(training.programFlags), build(training.build),
      directory(training.runDirectory),
      cache(training.cacheDirectory.empty()
                ? defaultCache(directory)
                : absolutePath(training.cacheDirectory)) {
  inputs.add(model);
  inputs.add(training.compileFlags);
  prepareOutputs(flags);
  checkOutput("-o", training.trainedModel, /*isDirectory=*/false);
  checkOutput("--html", training.report, /*isDirectory=*/false);
  launcher = training.hosts.empty() ? makeThreadLauncher(training, directory)
                                    : makeMpiLauncher(training, directory);
  if (build.target == codegen::Target::cpu &&
      !training.compileFlags.find("--cpu-arch")) {
    build.cpuArch = launcher->cpuArch();
    if (build.cpuArch != "native")
      training.say("cpu",
                   "the hosts differ, so compiling for " + build.cpuArch);
  }
}

void Supervisor::provideProgram(const Placement &placement) {
  if (!placement.dropped.empty())
    training.warn(describeShrinking(placement));
  CacheKey key = inputs;
  key.add(placement);
  key.add(build);
  bool showsCompiler =
      llvm::any_of(training.compileFlags, [](const Flag &flag) {
        return flag.name == "--save-temps" ||
               llvm::StringRef(flag.name).starts_with("--mlir-");
      });
  if (cache.has(key) && !showsCompiler)
    training.say("cached", "program " + key.str());
  else
    cache.add(key, [&](const std::string &program) {
      training.say("compiling", "program " + key.str());
      Process compiler([&] {
        return training.compile(placement.options, build, program) ? kSuccess
                                                                   : kFailure;
      });
      if (int code = compiler.wait(throwIfInterrupted))
        throw Error("the compiler failed with exit code " +
                    std::to_string(code));
    });
  cache.install(key, directory.program());
}

int Supervisor::runWithRestarts() {
  Words initialCheckpoints = listCheckpoints(pathOf("--checkpoint"));
  std::optional<std::string> compiledFor;
  for (int64_t restarts = 0;; ++restarts) {
    Placement placement = placeRanks(launcher->hosts(), training.pipeline);
    std::string hosts = printHosts(placement.hosts);
    if (std::exchange(compiledFor, hosts) != hosts)
      provideProgram(placement);
    if (restarts == 0)
      training.writeConfig(directory.path());
    throwIfInterrupted();
    if (auto compiled = plan::readPlanFile(
            directory.program() + ".src/plan.json", [](auto, const auto &) {}))
      placement.hosts = hostsFor(placement, *compiled);
    hosts = printHosts(placement.hosts);
    training.say("training", "in " + training.runDirectory +
                                 (hosts.empty() ? "" : " on " + hosts));
    fs::remove(pathOf("--status"));
    int code = launcher->run(placement.hosts, flags);
    std::string outcome = outcomeIn(pathOf("--status"));
    if (outcome == "finished")
      return kSuccess;
    if (outcome == "failed")
      return kFailure;
    if (int signal = SignalWatch::pending())
      return 128 + signal;
    // On a cluster, a signal to the ranks alone means that a host shuts down.
    if (code == kUsage || (outcome == "stopped" && hosts.empty()))
      return code;
    std::string ended = "the job ended with exit code " + std::to_string(code);
    bool hasNoHosts = !hosts.empty() && launcher->hosts().empty();
    if (hasNoHosts || restarts == training.maxRestarts) {
      training.error(ended +
                     (hasNoHosts ? " and no host is left"
                                 : " and --max-restarts is used up") +
                     "; the checkpoints are in " + pathOf("--checkpoint"));
      return kFailure;
    }
    training.warn(llvm::formatv("{0}; restart {1} of {2}", ended, restarts + 1,
                                training.maxRestarts));
    // --resume DIR holds only until this run has a checkpoint of its own.
    if (listCheckpoints(pathOf("--checkpoint")) != initialCheckpoints)
      flags.set({"--resume", "auto"});
  }
}

int Supervisor::run() {
  int code = runWithRestarts();
  bool isComplete = code == kSuccess && training.exportModel(pathOf("--save"));
  std::string metrics = pathOf("--metrics");
  if (fs::is_regular_file(metrics) && !fs::is_empty(metrics) &&
      !isDevice(metrics))
    isComplete &= training.writeReport(metrics);
  if (code > 128)
    training.say("stopped", training.programFlags.find("--resume") == "auto"
                                ? "the same command resumes the run"
                                : "to resume, leave out --resume");
  if (code != kSuccess)
    return code;
  launcher->cleanUp();
  return isComplete ? kSuccess : kFailure;
}

} // namespace

std::string Training::complete(const std::string &modelName) {
  auto orElse = [](std::string &value, const std::string &fallback) {
    if (value.empty())
      value = fallback;
  };
  orElse(runDirectory, modelName + ".run");
  auto inRun = [&](const char *name) { return joinPath(runDirectory, name); };
  orElse(trainedModel, inRun("trained.onnx"));
  orElse(report, inRun("report.html"));
  llvm::StringRef agents = std::getenv("OMPI_MCA_plm_rsh_agent");
  orElse(remote.ssh, agents.split(':').first.trim().str());
  orElse(remote.ssh, "ssh -o BatchMode=yes -o ServerAliveInterval=30");

  Flags defaults = {
      {{"--checkpoint", inRun("checkpoints"), Path::outputDirectory},
       {"--resume", "auto"},
       {"--save", inRun("weights"), Path::outputDirectory},
       {"--save-frozen", "auto"},
       {"--metrics", inRun("metrics.jsonl"), Path::outputFile},
       {"--status", inRun("status.json"), Path::outputFile}}};
  // With --eval or --predict alone, the program would not train.
  if (!programFlags.find("--steps") &&
      (programFlags.find("--eval") || programFlags.find("--eval-data") ||
       programFlags.find("--predict")))
    defaults.push_back({"--epochs", "1"});
  if (programFlags.find("--eval-data") && !programFlags.find("--predict"))
    defaults.push_back({"--eval", ""});
  for (const Flag &flag : defaults)
    if (!programFlags.find(flag.name))
      programFlags.push_back(flag);

  std::optional<std::string> backend = programFlags.find("--channel");
  if (backend == "mpi" && hosts.empty())
    return "--channel mpi needs processes; give --hosts, such as localhost:2";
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

int Training::run(mlir::ModuleOp model) const {
  SignalWatch watch;
  // Where it is ignored, children leave no exit code.
  std::signal(SIGCHLD, SIG_DFL);
  try {
    return Supervisor(*this, model).run();
  } catch (const Interrupted &) {
    return 128 + SignalWatch::pending();
  } catch (const std::exception &thrown) {
    error(thrown.what());
    return kFailure;
  }
}

} // namespace partita::launch
