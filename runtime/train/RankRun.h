//===- RankRun.h - One rank's run of a program ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Training, evaluation, prediction and saving, as one rank does them; the
// same code runs on all ranks.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TRAIN_RANKRUN_H
#define PARTITA_TRAIN_RANKRUN_H

#include "checkpoint/Saver.h"
#include "data/Labels.h"
#include "data/Loader.h"
#include "trace/RankLog.h"
#include "train/BackgroundVote.h"
#include "train/GradientGuard.h"
#include "train/Outputs.h"
#include "train/RankParts.h"
#include "train/ReplicaAverage.h"
#include "train/Report.h"
#include "train/Resumption.h"
#include "train/SelfCheck.h"
#include "train/Variables.h"

namespace partita {

/// What all ranks of a process share; made before they start.
struct Job {
  const Program &program;
  const Options &options;
  const Backend &backend;
  Failure &failure;
  /// Threads per rank, and whether ranks communicate while they compute
  /// (MachineShare).
  int threads = 1;
  bool overlaps = true;
  /// Whether the ranks are threads of this process.
  bool oneProcess = true;
  StartValues values;
  /// Training data; empty when nothing is trained.
  DataSet training;
  /// What is evaluated and predicted on; empty when neither is asked for.
  DataSet evaluation;
  /// The calls of --debug-collectives; null without certificate.
  std::unique_ptr<Expected> expected;
  RunCheckpoints checkpoints;
  int ranksOnMachine = 1;
  /// Absent when nothing is trained.
  std::optional<StepPlan> plan = std::nullopt;
  /// For the savers, by rank; null where ranks cannot talk beside their steps.
  std::vector<std::unique_ptr<Beacon>> beacons = {};
  const TargetChecks *targetChecks = nullptr;
  /// What all checkpoints of this run say. This and the next two are filled
  /// only in the process of rank 0.
  CheckpointIndex index = {};
  Resumption resumption = {};
  HostState hostState = {};

  /// Fills these three, once the files are open.
  void describe();

  /// See Saver::rescue; does nothing while no rank of this process has a saver.
  void rescue();
  std::mutex saverMutex = {};
  Saver *saver = nullptr;
};

/// Made and used on the rank's own thread.
class RankRun {
public:
  RankRun(Job &job, World &world, int localRank, RankLog &log);
  ~RankRun();

  /// Does everything the options ask for. Returns the signal that stopped it,
  /// or 0. Throws on failure.
  int run();

  /// Returns when no queued work is left; to be called before the end of this
  /// object. After a failure, `job.failure` must have been told: queued work
  /// may wait for other ranks until then.
  void stop() noexcept;

  std::int64_t stepsDone() const { return state.step; }

private:
  friend class TrainingLoop;

  bool first() const { return world.rank == 0; }
  /// Whether this rank owns parameters and does nothing else.
  bool serves() const { return world.rank >= program.workers(); }
  bool talks() const { return first() && !job.options.quiet; }
  void greet() const;
  /// Whether the device is to keep the work of a step and repeat it.
  bool repeatsSteps() const;
  /// Checks and counts the labels of all samples that this run will use.
  void scanLabels();
  /// Refuses, or warns of, what training with gossip cannot bear.
  void checkGossip() const;
  void resume();
  /// Makes the saver, if there is somewhere to save to and memory for it.
  void startSaver();
  /// Lets every rank have what only owners keep.
  void gatherOwned();
  /// Calls `work` while the arenas hold one model: under gossip, the average.
  void withModel(const std::function<void()> &work);
  /// Under gossip, measures and reports it once for a step.
  void measureConsensus();
  /// Also keeps the best parameters.
  void evaluate();
  void evaluateModel();
  void reportEvaluation(const Metrics::Evaluation &result);
  void predict();
  void checkReplicas();
  void selfCheck();
  std::string checkGroup(Communicator &group,
                         const std::vector<std::int64_t> &hosts,
                         std::string &complaint);
  /// Writes --save and the last checkpoint: from the snapshot, if there is a
  /// saver.
  /// Returns what went wrong, the same on all ranks, or "".
  std::string save();
  void saveParameters(const std::string &folder);
  /// Issues one phase, as step `number`.
  void issue(const char *phase, std::int64_t number,
             void (RankProgram::*work)());
  void writeTrace(std::int64_t steps);
  /// Calls `visit(number of samples that count)` after `issueBatch`, which gets
  /// the number of the batch from 1, for each batch of the evaluation data;
  /// ends early after a signal.
  void forEvaluationBatches(
      const std::function<void(std::int64_t)> &issueBatch,
      const std::function<void(std::int64_t, std::int64_t)> &visit);
  /// Makes the next batch the inputs of the phase that comes; the rank may have
  /// to wait for it. The compute stream is idle.
  Reading readingOf(const DataSet &data) const;
  void takeInputs(Loader &loader);
  std::vector<DeviceRange> inputRanges();
  /// Returns when the compute stream is idle.
  void finishCompute();
  /// Returns when both streams are idle.
  void finishStreams();
  /// The highest signal that any rank has noted; the streams are idle.
  int agreeOnSignal();
  void reportTraining(Metrics::Closing closing, double waited);
  std::vector<float> tileValues(const Tensor &tensor);
  /// A number that the program keeps.
  float numberOf(const Tensor &tensor);
  /// The norm of all gradients of the last step together (2-norm over all
  /// elements of the whole tensors), equal on all ranks.
  double gradientNorm();

  Job &job;
  const Program &program;
  World &world;
  RankLog &log;
  std::unique_ptr<Device> device;
  Memory arena;
  std::unique_ptr<Stream> compute;
  std::unique_ptr<Stream> comm;
  std::unique_ptr<CallCheck> checks;
  Rank::Parts parts;
  Rank rank;
  GradientGuard guard;
  std::unique_ptr<RankProgram> emitted;
  /// Null where inputs are copied when they are needed, and on servers.
  std::unique_ptr<Prefetch> prefetch;
  /// Null unless a step may be issued before the last one is done.
  std::unique_ptr<Readback> readback;
  StepVote vote;
  /// Both are null without gossip. The first takes the place of `vote`.
  std::unique_ptr<BackgroundVote> backgroundVote;
  std::unique_ptr<ReplicaAverage> average;
  std::unique_ptr<Saver> saver;
  std::unique_ptr<Metrics> metrics;
  LabelCounts trainingLabels, evaluationLabels;
  RunState state;
  std::int64_t evaluatedStep = -1, consensusStep = -1;
  std::optional<double> consensusDistance;
  bool usesGraphs = false;
  int signal = 0;
  /// Seconds spent at borders and waiting for the comm stream.
  double waited = 0;
};

} // namespace partita

#endif // PARTITA_TRAIN_RANKRUN_H
