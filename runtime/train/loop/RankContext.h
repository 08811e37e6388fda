//===- RankContext.h - What a rank has during a run -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_LOOP_RANKCONTEXT_H
#define PARTITA_RUNTIME_TRAIN_LOOP_RANKCONTEXT_H

#include "data/Labels.h"
#include "step/GradientGuard.h"
#include "step/RankDevice.h"
#include "step/RankParts.h"
#include "step/WeightAverage.h"
#include "trace/CallCheck.h"
#include "train/job/Job.h"
#include "train/loop/AssumptionGuard.h"
#include "train/loop/DataStepRunner.h"
#include "train/loop/LabelSums.h"
#include "train/loop/Report.h"
#include "train/replicas/SyncMethod.h"

namespace partita {

/// The device, the program and the state on which the training loop and its
/// callbacks work. It is made and used on the rank's own thread.
struct RankContext : RankDevice {
  RankContext(Job &job, World &world, int localRank, RankLog &log);
  ~RankContext() { log.check(nullptr); }

  /// Loads the variables, and makes the kernels and their communicators.
  void load();

  /// Returns when no queued work is left, as must be the case before the end of
  /// this object. After a failure, `job.failure` must have been told, because
  /// queued work may wait for other ranks until then.
  void stop() noexcept;

  /// Rank 0 writes all files and warnings.
  bool isFirst() const { return world.rank == 0; }
  bool isLoggingRank() const { return isFirst() && !job.options.quiet; }

  /// True once --early-stopping has lost its patience.
  bool stopsEarly() const {
    return job.options.patience > 0 &&
           state.staleEvaluations >= job.options.patience;
  }
  /// True once the caller has replied that the run is to end.
  bool isEndedByCaller() const {
    return job.plan && state.step < job.plan->last &&
           job.plan->last <= state.endedBefore;
  }

  /// Returns the rates, momenta and decays of the step after `done` steps, by
  /// their columns in --schedule-table. "lr" is always among them.
  std::map<std::string, double> scheduleAfter(std::int64_t done) const;

  /// Calls `work` and counts its time as waiting.
  void waitFor(Activity activity, const std::function<void()> &work);
  /// Makes `fault` and `signal` those of all ranks. The streams are idle.
  void agree();
  /// Returns the seconds that this rank has waited for others and for data.
  double waitedSeconds() const;

  /// Returns the entry that has run last. Its results are in the arena.
  const Program &current() const { return job.entries[steps->entry()]; }
  /// Returns this rank's shard of an f32 tensor of that entry.
  std::vector<float> valuesOf(const Tensor &tensor) const;
  /// Returns the one f32 that a tensor holds.
  float numberOf(const Tensor &tensor) const;
  /// Calls `work` while the parameters are those of the model that is evaluated
  /// and saved: their moving averages, and the mean of the replicas. All ranks
  /// call this, while their streams are idle.
  void withModel(const std::function<void()> &work);
  /// Writes what the arenas hold to a directory. All ranks call this.
  void saveParameters(const std::string &directory);

  Job &job;
  const Program &program;
  World &world;
  RankLog &log;
  const std::unique_ptr<CallCheck> checks;
  Rank::Parts parts;
  Rank rank;
  GradientGuard guard;
  AssumptionGuard assumptions{job.entries, rank};
  const std::unique_ptr<SyncMethod> sync;
  std::unique_ptr<DataStepRunner> steps;
  /// Each entry has one of these if a step may be issued before the last one is
  /// done.
  std::vector<std::unique_ptr<Readback>> readbacks;
  std::int64_t ignoredInEvaluation = 0;
  LabelCounts trainingLabels;
  /// This takes the place of those counts if labels are counted in each step.
  std::optional<LabelSums> labelSums;

  RunState state;
  /// This many steps have been begun and are not done.
  int openSteps = 0;
  Fault fault;
  /// All ranks know this at once; see CallerLink.h.
  bool hasCallerFailed = false;
  /// The signal that all ranks have agreed to stop for, or 0.
  int signal = 0;

  /// Only rank 0 has metrics, and only a run that trains has a progress line.
  std::optional<Metrics> metrics;
  std::optional<ProgressLine> progress;
  /// The loop and its callbacks collect the closing figures here.
  Metrics::Closing closing;
  /// The size of this rank's snapshot, and the bytes of tensors that it has
  /// loaded from the files of the checkpoint that the run resumes.
  std::int64_t snapshotBytes = 0, resumedBytes = 0;
  /// The bytes that this rank has sent beside its streams.
  std::int64_t mixedBytes = 0;

private:
  std::optional<WeightAverage> average;
  double waited = 0;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_LOOP_RANKCONTEXT_H
