//===- StepRunner.h - Issues the work of an emitted program -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Brings batches into the inputs and calls the emitted functions, directly or
// as a CUDA graph. The order of the work inside a step is the program's
// business.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_STEPRUNNER_H
#define PARTITA_RUNTIME_TRAIN_STEPRUNNER_H

#include "base/StepBatches.h"
#include "data/Loader.h"
#include "trace/RankLog.h"

namespace partita {

/// Belongs to one rank, and is used on that rank's own thread. It must be
/// destroyed only when the streams are idle.
class StepRunner {
public:
  /// Returns the sample at `place` in the batch of the step that follows `done`
  /// steps. The loader's thread calls it.
  using SampleLookup =
      std::function<std::int64_t(std::int64_t done, std::int64_t place)>;

  /// Makes the emitted program, together with all other ranks. `checks` may be
  /// null. `hasSpareCore` is MachineShare::overlaps.
  StepRunner(const Program &program, Rank &rank, RankLog &log,
             CallCheck *checks, bool hasSpareCore);
  StepRunner(const StepRunner &) = delete;
  StepRunner &operator=(const StepRunner &) = delete;
  ~StepRunner();

  RankProgram &emitted() { return *rankProgram; }

  /// All ranks call this once before they issue anything. Steps become CUDA
  /// graphs if all ranks allow it and the program is not too large for that.
  /// The device may still give graphs up when it has seen a step.
  void prepare(World &world, bool allowsGraphs);
  bool usesGraphs() const { return graphs > 0; }

  /// Makes the 16-bit copies of the parameters, and waits for them. All ranks
  /// call this when the host has written parameters.
  void refresh();

  /// Names the samples of the steps up to `lastStep`.
  void trainOn(const DataSet &data, SampleLookup order, std::int64_t lastStep);
  /// Returns Loader::tallyOfStep for a step of the run, before Rank::stepIndex
  /// is issued.
  LabelTally tallyLabels(std::int64_t step);
  /// Issues step Rank::stepIndex, which follows the one issued last unless the
  /// loader was dropped in between. Returns the error if its samples could not
  /// be read. The rank then takes part on zeros, because the others wait for
  /// it, and so it does in later steps until the loader is dropped.
  std::optional<std::string> issueStep();
  /// Returns when the loss of the issued steps can be read.
  void awaitStep();
  /// Stops reading ahead. Evaluation needs this because it shares the loader's
  /// buffers, and a rollback because it changes the position in the data.
  void dropLoader();

  /// Returns a loader for evaluation or prediction, or null without inputs.
  std::unique_ptr<Loader>
  makeLoader(const DataSet &data, std::int64_t count,
             std::function<std::int64_t(std::int64_t, std::int64_t)> idOf,
             BatchGrouping grouping = {});
  /// Makes the loader's next batch the inputs of the work issued from now on.
  void takeInputs(Loader &from);
  /// Issues a function of the program. `phase` is a string literal.
  void issue(const char *phase, std::int64_t number,
             void (RankProgram::*work)());

  /// Returns when both streams are idle.
  void finishStreams();
  /// The seconds that the host has waited for training data and for the comm
  /// stream.
  double waitedSeconds() const { return waited + dataSeconds(); }
  /// The part of that for training data.
  double dataSeconds() const;

private:
  friend class Rank;

  /// This is GraphRules::isRefused, with a note.
  bool isRefusedByAny(World &world, const std::string &reason);
  void load(std::int64_t batch);
  /// Fills a variable that holds an input's samples of the whole step.
  void loadWholeBatch(const Variable &variable);
  Loader &trainingLoader();
  /// Calls `take` with the training loader, and falls back to zeros.
  void takeOrZero(const std::function<void(Loader &)> &take);
  void finishCompute();
  /// The slot of the prefetch that holds the whole current step.
  int slot() const { return static_cast<int>(rank.stepIndex % 2); }
  bool loadsWholeSteps() const { return usesGraphs() && isDivided; }
  /// A device that has graphs makes this kind of prefetch.
  StepPrefetch &stepPrefetch() {
    return dynamic_cast<StepPrefetch &>(*prefetch);
  }

  const Program &program;
  Rank &rank;
  RankLog &log;
  CallCheck *const checks;
  const bool hasSpareCore;
  const StepBatches batches;
  /// True if `step()` loads its batches itself, which is alike on all ranks.
  const bool isDivided;
  /// False on servers, and on stages that get all they need from others.
  const bool hasInputs;
  std::unique_ptr<RankProgram> rankProgram;
  std::vector<DeviceRange> inputs;
  /// Null where inputs are copied when they are needed, or there are none.
  std::unique_ptr<Prefetch> prefetch;
  /// The number of graphs that steps take in turn, or 0.
  std::int64_t graphs = 0;
  bool hasIssuedStep = false;
  double waited = 0, waitedForData = 0;

  const DataSet *training = nullptr;
  SampleLookup sampleAfter;
  std::int64_t firstLoadedStep = 0, lastStep = 0;
  std::unique_ptr<Loader> loader;
  /// Why the loader has failed, if it has.
  std::optional<std::string> readError;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_STEPRUNNER_H
