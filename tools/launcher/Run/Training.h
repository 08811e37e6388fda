//===- Training.h - A run from the model to its weights ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Compiles, launches and restarts. The library throws like the runtime that it
// builds on, but no exception leaves this header's functions.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_TRAINING_H
#define PARTITA_TOOLS_LAUNCHER_RUN_TRAINING_H

#include "codegen/Program/BuildProgram.h"
#include "passes/Analysis/Calibration/MeasuredMachine.h"
#include "tools/launcher/Hosts/Placement.h"
#include "tools/launcher/Run/Flags.h"
#include "tools/launcher/Run/RunResult.h"

namespace partita::launch {

/// With the value 1, this variable stands for --trust-network.
constexpr char kTrustVariable[] = "PARTITA_TRUST_NETWORK";

struct RemoteOptions {
  /// Runs a command on a host. It is split at spaces.
  std::string ssh;
  /// Holds working directories on hosts. Empty: in the user's cache directory.
  std::string directory;
  /// Seconds of silence after which a host is lost.
  double timeout = 60;
  /// If set, Open MPI and NCCL may connect the hosts; see Routing.h.
  bool trustsNetwork = llvm::StringRef(std::getenv(kTrustVariable)) == "1";
  /// If set, the hosts have joined as a scheduler's copies; see Copies.h.
  bool areCopies = false;
  /// Hosts of these names keep the working directories that they had.
  std::map<std::string, std::string> earlierDirectories = {};
  /// Tells the user of a copy that may take long.
  std::function<void(llvm::StringRef verb, const std::string &text)> say =
      [](llvm::StringRef verb, const std::string &text) {
        llvm::errs() << verb << ' ' << text << '\n';
      };

  /// Fills in the default of `ssh`.
  void complete();
};

/// `compile` leaves the simulated seconds of a step in this file of the source
/// directory, if it knows the machine. Three numbers follow, which are the
/// bytes that rank 0 may hold outside its arena: at first, after one step, and
/// with its graphs.
constexpr char kPredictionFile[] = "prediction.txt";

/// What to train, and where. A subclass supplies the compiler and the printing.
class Training {
public:
  virtual ~Training() = default;

  /// Fills in the defaults for a model's name. Returns a usage error, or "".
  std::string complete(const std::string &modelName);
  /// Returns the exit code.
  int run(mlir::ModuleOp model) const;

  /// True if the checkpoint to resume has other roles of tensors than `model`,
  /// which --find-weights by-storage would give it.
  bool resumesRolesByStorage(mlir::ModuleOp model) const;

  /// Builds `program`. Called in a child process, so it may change the model.
  virtual bool compile(const PipelineOptions &options,
                       const codegen::BuildOptions &target,
                       const std::string &program) const = 0;
  /// Replaces --attention auto in the options of a new run on GPUs. Returns a
  /// line for the user, or "".
  virtual std::string
  settleAttention(PipelineOptions &options,
                  const codegen::BuildOptions &target) const = 0;
  /// Saves the options in the run directory. `inputs` have other values than
  /// they were given.
  virtual void writeConfig(const std::string &directory,
                           const Flags &inputs) const = 0;
  virtual bool exportModel(const SavedWeights &weights) const = 0;
  /// Tells how to get the result of a run that has not finished.
  virtual void offerResult(const SavedWeights &weights) const = 0;
  virtual bool writeReport(const std::string &metrics) const = 0;
  virtual void say(llvm::StringRef verb, const std::string &text) const = 0;
  virtual void warn(const std::string &text) const = 0;
  virtual void error(const std::string &text) const = 0;

  Flags compileFlags, programFlags;
  /// These are the model's further shapes, as they were imported.
  std::vector<mlir::ModuleOp> furtherShapes;
  /// Adds the entries that a program has asked for in its status. Returns false
  /// after an error.
  std::function<bool(llvm::StringRef wanted)> addEntries;
  PipelineOptions pipeline;
  codegen::BuildOptions build;
  std::string runDirectory, cacheDirectory, trainedModel, report;
  /// False if `runDirectory` is the default.
  bool isRunNamed = false;
  /// Empty: the ranks are threads.
  HostList hosts;
  RemoteOptions remote;
  int64_t maxRestarts = 3;
  /// Whether the ranks of a run without hosts are processes, if the user says.
  std::optional<bool> processes;
  /// True if the run begins anew, whatever its directory holds.
  bool beginsAnew = false;
  /// Whether lost hosts may return, and changed speeds lead to a new plan.
  bool adapts = true;
  /// If set, DiLoCo has a job for each site.
  bool relays = true;
  /// This directory has tensors for the checkpoint; see Amendment.h.
  std::string amendment;
  /// Each host runs this shell command before its inputs are looked for.
  std::string preparation;
  /// --speeds gives these times of an earlier run's ranks.
  std::optional<cost::RunSpeeds> speeds;
};

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_TRAINING_H
