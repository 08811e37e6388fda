//===- SyncMethod.h - How the ranks keep one model --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// With all-reduce, sharded state or a parameter server, all ranks train one
// model, and the base class applies. Under gossip each replica has a model of
// its own. Everything that this changes for a run stands behind this interface.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_SYNCMETHOD_H
#define PARTITA_RUNTIME_TRAIN_SYNCMETHOD_H

#include "checkpoint/TensorFiles.h"
#include "data/Samples.h"
#include "trace/RankLog.h"
#include "train/Vote.h"

namespace partita {

/// All ranks make and use theirs together, while their streams are idle.
class SyncMethod {
public:
  /// The defaults hold where all ranks train one model.
  struct Traits {
    /// True if the gradient norm that a step computes is that of the whole job.
    bool hasGlobalNorm = true;
    /// Snapshots between checkpoints are at least so many seconds apart.
    double snapshotSeconds = 0.5;
    /// Messages use these words for what only holds on the replica of rank 0,
    /// and for what holds inside each replica.
    const char *ofFirstReplica = "", *ofEachReplica = "";
  };

  static std::unique_ptr<SyncMethod> make(const Program &program, Rank &rank,
                                          World &world, RankLog &log,
                                          Failure &failure);

  SyncMethod(Traits traits, std::unique_ptr<Vote> vote)
      : traits(traits), vote(std::move(vote)) {}
  virtual ~SyncMethod() = default;

  /// Refuses, or warns of, what this method cannot train with. `hasThreads`
  /// says whether any thread may talk to other ranks.
  virtual void check(const DataSet & /*data*/, bool /*shuffles*/,
                     bool /*hasThreads*/) {}

  /// Calls `work` while the arenas hold the model that is evaluated and saved.
  virtual void withModel(const std::function<void()> &work) { work(); }
  /// Calls `work(factor)` while the gradients in the arenas, times `factor`,
  /// are those of the global batch. `unscale` undoes this rank's loss scale.
  virtual void withGradients(float unscale,
                             const std::function<void(float)> &work) {
    work(unscale);
  }
  /// Returns the root mean square over replicas of the distance between their
  /// parameters and the average, if they can differ.
  virtual std::optional<double> consensusDistance() { return std::nullopt; }

  /// Adds to `state` what a snapshot has to know of each replica.
  virtual void shareCounters(RunState & /*state*/) {}
  /// Gives each replica its own changing variables and counters back, and
  /// returns true, if the checkpoint has them. Only rank 0 has a `reader`.
  virtual bool resumeReplicas(const CheckpointIndex & /*index*/,
                              const CheckpointReader * /*reader*/,
                              RunState & /*state*/) {
    return false;
  }

  const Traits traits;
  const std::unique_ptr<Vote> vote;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_SYNCMETHOD_H
