//===- Job.h - What the ranks of a process share ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_JOB_JOB_H
#define PARTITA_RUNTIME_TRAIN_JOB_JOB_H

#include "base/Entries.h"
#include "base/Launch.h"
#include "checkpoint/Saver.h"
#include "comm/relay/Sites.h"
#include "step/StartValues.h"
#include "trace/Expected.h"
#include "train/job/FaultReport.h"
#include "train/job/OptimizerStart.h"
#include "train/job/OuterOptimizer.h"
#include "train/job/Outputs.h"
#include "train/job/Resumption.h"
#include "train/job/ScheduleTable.h"
#include "train/job/StepPlan.h"

namespace partita {

/// The options and the open files of a run. It is filled before ranks start.
class Job {
public:
  Job(const Entries &entries, Options options, const Backend &backend,
      Failure &failure)
      : entries(entries), program(entries.first), options(std::move(options)),
        backend(backend), failure(failure) {}

  /// Opens the files for ranks that are threads of this process.
  void openForThreads();
  /// Does the same together with the other processes of `world`, whose command
  /// lines must be equal. Throws `AgreedError` if any of them cannot start.
  void openTogether(World &world, const Launch &launch,
                    const std::vector<std::string> &arguments);

  /// All processes call this at the same point. The result may be null.
  std::unique_ptr<Beacon> makeBeacon() const;
  /// Returns who has which part of a data set under --own-data, or null.
  const OwnData *ownersOf(const DataSet &data) const;

  /// Names the saver that `rescue` uses, or null before that is destroyed.
  void setSaver(Saver *to);
  /// Calls Saver::rescue if there is a saver. Any thread may call this.
  void rescue();

  const Entries entries;
  /// This is the first entry, which describes the state.
  const Program &program;
  Options options;
  const Backend &backend;
  Failure &failure;
  mutable FaultReport faults{program.target == "cuda",
                             usesNccl(program, options)};
  const std::chrono::steady_clock::time_point start =
      std::chrono::steady_clock::now();
  /// These are the threads per rank, and whether ranks communicate while they
  /// compute; see MachineShare.
  int threads = 1;
  bool overlaps = true;
  /// True if the ranks are threads of this process.
  bool oneProcess = true;
  int ranksOnMachine = 1;
  /// This is the world of the process if each site is a job, and else null.
  Sites *sites = nullptr;
  std::optional<StartValues> values;
  /// Only a new run has this.
  std::optional<OptimizerStart> optimizerStart;
  ScheduleTable scheduleTable;
  /// A data set is empty if the run does not use it. The second also serves
  /// predictions.
  DataSet training, evaluation;
  /// The plan is absent when nothing is trained.
  std::optional<StepPlan> plan;
  /// Only DiLoCo has this.
  std::optional<OuterOptimizer> outerOptimizer;
  /// --debug-collectives compares with these, by entry; empty without
  /// certificates.
  std::vector<std::unique_ptr<Expected>> expected;
  RunCheckpoints checkpoints;
  /// A rank has no beacon if it cannot talk beside its steps, or does not
  /// train.
  std::vector<std::unique_ptr<Beacon>> beacons;
  /// All checkpoints of the run say what `index` says. These three are filled
  /// only in the process of rank 0, but other sites get `index` too.
  CheckpointIndex index;
  Resumption resumption;
  HostState hostState;
  /// Checkpoints keep DataSet::reference here. Rank 0 fills it.
  HostState referenceState;
  /// Rank 0 knows whether the arenas begin with the weights of the run's first
  /// step, which a command that resumes need not give.
  bool hasStartWeights = true;
  /// Rank 0 adds keys to the file of --status here.
  std::map<std::string, std::string> findings;
  /// Rank 0 sets this once the last checkpoint and --save are complete.
  std::optional<std::int64_t> savedStep;

private:
  /// Returns true if the run compares or saves the model's weights.
  bool identifiesWeights() const;
  /// Returns true if the resumed run has no step left.
  bool isFinished() const;
  /// `serverName` is the SampleServer's, for runs with a Dataset.
  void openInputs(const std::string &serverName,
                  const VariableFilter &needs = {});
  /// `collect` gives the lines of all ranks for that of this one.
  void
  divideData(DataSet &data, int rank,
             const std::function<std::string(const std::string &)> &collect);
  void planSteps();
  /// Throws `AgreedError` if the processes have opened different inputs.
  void compareFiles(World &world) const;
  /// `digests` are results of ModelValues::digestsOfStages.
  void describe(const std::string &digests = "");

  /// The sources of `evaluation` refer to these.
  DataOptions evaluationOptions;
  std::map<const DataSet *, OwnData> owners;
  std::mutex saverMutex;
  Saver *saver = nullptr;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_JOB_JOB_H
