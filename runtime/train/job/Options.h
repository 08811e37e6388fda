//===- Options.h - The command line of an emitted program -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Reads the options and writes --help. Everything a user can get wrong on the
// command line is a UsageError.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_JOB_OPTIONS_H
#define PARTITA_RUNTIME_TRAIN_JOB_OPTIONS_H

#include "data/DataOptions.h"
#include "partita/program.h"
#include "train/job/LrSchedule.h"
#include "train/metrics/BestMetric.h"

#include <optional>

namespace partita {

/// A wrong command line; the program exits with 2.
class UsageError : public Error {
public:
  using Error::Error;
};

/// What the command line asks for.
struct Options {
  /// What to print instead of running, as for --help.
  std::string help;

  /// The number of ranks the user named; 0 when not named.
  int ranks = 0;
  /// "nccl", "mpi" or "threads"; empty for the target's own.
  std::string channel;
  /// Threads per rank; 0: cores divided by the ranks on this machine.
  int threads = 0;

  /// Of programs for CPUs: whether ranks communicate while they compute; not
  /// set: as the machine has cores for it (MachineShare).
  std::optional<bool> commThread;
  /// Of programs for GPUs: whether steps are repeated as graphs; not set: where
  /// that is safe and costs no overlap.
  std::optional<bool> graphs;

  DataOptions data;
  std::optional<std::int64_t> epochs;
  std::optional<std::int64_t> steps;
  /// If set, an epoch leaves out the samples that do not fill a batch.
  bool dropsLast = false;
  /// If set, the caller compiles the entries that short batches lack.
  bool asksForEntries = false;
  std::uint64_t seed = 0;
  double lr = 0;
  LrSchedule schedule;
  /// The options that a checkpoint remembers, as they were given.
  std::map<std::string, std::string> recipe;
  /// These words of the recipe come from the checkpoint, and were not given.
  std::vector<std::string> adopted;

  std::string checkpoint, resume;
  /// "note" or "refuse": what becomes of changes to a run without steps left.
  /// If it is empty, `resume` decides, as it does for an unfinished run.
  std::string ifFinished;
  /// Steps between checkpoints; 0: the seconds count.
  std::int64_t checkpointSteps = 0;
  /// If the time is not given, it follows from what a checkpoint costs.
  std::optional<double> checkpointSeconds;
  std::int64_t keep = 3;

  /// "quick", "all" or "off"; see ModelTrial.cpp.
  std::string tryFirst = "off";
  bool eval = false;
  /// Both are 0 for none.
  std::int64_t evalEvery = 0, topK = 0;
  /// Steps between two lines on the load of experts; 0 for none.
  std::int64_t expertLoadEvery = 10, lossTermsEvery = 10;
  bool evalsEachEpoch = false;
  std::string keepBest;
  BestMetric bestMetric;
  /// --early-stopping ends the run after this many evaluations without a better
  /// value; 0 for never.
  std::int64_t patience = 0;
  /// A .npy file or a folder, or empty.
  std::string predict;

  /// The run asks its caller through this directory; see CallerLink.h.
  std::string callbackFolder;
  bool asksForMetrics = false, asksAfterEpochs = false, showsOptimizer = false;
  std::int64_t callbackEvery = 0;
  bool showsState() const { return asksAfterEpochs || callbackEvery > 0; }

  std::string weights, optimizerState;
  std::string save;
  /// "on", "off" or "auto": whether files hold frozen weights that the model
  /// has.
  std::string saveFrozen = "on";
  /// "auto", "shared" or "first": who keeps state that several ranks hold.
  std::string snapshots = "auto";
  /// "auto" or "off": whether ranks other than 0 use checkpoint files.
  std::string sharedFiles = "auto";
  std::string siteFolder;
  /// If set, replicas may have different samples; see OwnData.h.
  bool ownData = false;
  std::string metrics;
  std::string tensorBoard;
  std::string status;
  std::string dumpStep;
  bool gradientNorm = false;
  bool checkReplicas = false;

  /// A file for the trace, or empty, and of how many steps it is: the last
  /// ones.
  std::string trace;
  std::int64_t traceSteps = 5;
  /// Seconds without progress after which the job is ended; 0: never.
  double watchdog = 60;
  /// Compare collectives before they begin; with this certificate, or with the
  /// one beside the program.
  bool debugCollectives = false;
  std::string certificate;
  bool quiet = false;
  /// Checks the machine in place of a run.
  bool selfCheck = false;
  /// Checks the libraries' kernels before the run.
  bool checkKernels = false, autotune = false;
  /// Prints the versions of the libraries in place of a run.
  bool libraries = false;
  /// Prints the replica of each rank in place of a run.
  bool listsReplicas = false;
  /// Prints where the files of the data lie in place of a run.
  bool listsData = false;
  /// A restart with a new plan costs this many seconds beside loading. If that
  /// is positive, the run stops once a lasting imbalance has cost as much.
  double rebalanceCost = 0;

  /// Training is what a program does unless it is asked only to evaluate or to
  /// predict.
  bool trains() const {
    return epochs || steps || evaluatesRegularly() ||
           (!eval && predict.empty() && !selfCheck);
  }
  /// Returns the seconds between checkpoints of which each takes `cost`
  /// seconds.
  double secondsBetweenCheckpoints(double cost) const;
  bool takesSnapshots() const {
    return trains() && !(save.empty() && checkpoint.empty());
  }
  bool evaluatesRegularly() const { return evalEvery > 0 || evalsEachEpoch; }
  bool evaluates() const {
    return eval || evaluatesRegularly() ||
           (data.validationSplit > 0 && trains());
  }
  bool tracksBest() const { return !keepBest.empty() || patience > 0; }
  /// True if the best step is tracked, and no option names held-out data.
  bool choosesBlindly() const {
    return tracksBest() && data.evalPath.empty() && data.validationSplit == 0;
  }
  bool predictsToFile() const {
    return predict.size() > 4 && predict.substr(predict.size() - 4) == ".npy";
  }
};

/// Whether ranks of this run talk to each other through NCCL.
bool usesNccl(const Program &program, const Options &options);

/// Of `program`, only the target counts.
void addProgramOptions(CommandLine &line, Options &options,
                       const Program &program);

/// Throws the `UsageError`s that do not depend on the program.
void checkOptions(const Options &options);

/// Returns what is wrong with the metrics that `options` name, or "". An
/// evaluation has those of the program, and `more`.
std::string checkMetricNames(const Options &options, const Program &program,
                             const std::vector<std::string> &more = {});

/// Throws `UsageError`.
Options parseOptions(int argc, const char *const *argv, const Program &program);

/// Applies the recipe of a checkpoint, as far as `options` do not replace it.
void adoptRecipe(Options &options,
                 const std::map<std::string, std::string> &recipe,
                 const Program &program);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_JOB_OPTIONS_H
