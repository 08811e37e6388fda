//===- DataStepRunner.h - Issues the work of an emitted program -*- C++ -*-===//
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

#ifndef PARTITA_RUNTIME_TRAIN_LOOP_DATASTEPRUNNER_H
#define PARTITA_RUNTIME_TRAIN_LOOP_DATASTEPRUNNER_H

#include "data/Loader.h"
#include "step/StepRunner.h"
#include "trace/RankLog.h"
#include "train/job/Job.h"

namespace partita {

/// Belongs to one rank, and is used on that rank's own thread. It must be
/// destroyed only when the streams are idle.
class DataStepRunner final : public StepRunner {
public:
  /// Makes the emitted program of each entry, together with all other ranks,
  /// and calls `beginEntry` before each. `checks` may be null.
  DataStepRunner(const Job &job, Rank &rank, RankLog &log, CallCheck *checks,
                 const std::function<void()> &beginEntry);

  /// Returns the entry whose work is issued from now on.
  std::size_t entry() const { return std::size_t(current - runners.data()); }
  /// Changes that entry, for which the streams must first become idle. All
  /// ranks do this at the same point.
  void select(std::size_t entry);
  /// Selects the first entry, and returns its program. That one looks after the
  /// state between steps.
  RankProgram &emitted();

  /// All ranks call this once before they issue anything. Steps become CUDA
  /// graphs if all ranks allow it and the program is not too large for that.
  /// The device may still give graphs up when it has seen a step.
  void prepare(World &world, bool allowsGraphs);
  bool usesGraphs() const { return runners.front().graphs > 0; }

  /// Makes the 16-bit copies of the parameters, and waits for them. All ranks
  /// call this when the host has written parameters.
  void refresh();

  /// Selects the entry of step Rank::stepIndex, before that is issued.
  void selectForStep();
  /// Returns the entry of a step, which workers may have to find first.
  std::size_t entryOf(std::int64_t step);
  /// Returns Loader::tallyOfStep for a step of the run, before Rank::stepIndex
  /// is issued.
  LabelTally tallyLabels(std::int64_t step);
  /// Issues step Rank::stepIndex, which follows the one issued last unless the
  /// loader was dropped in between. Returns the error if its samples could not
  /// be read. The rank then takes part on zeros, because the others wait for
  /// it, and so it does in later steps until the loader is dropped.
  std::optional<CausedError> issueStep();

  /// Returns when the loss of the issued steps can be read.
  void awaitStep();
  /// Stops reading ahead. Evaluation needs this because it shares the loader's
  /// buffers, and a rollback because it changes the position in the data.
  void dropLoader();

  /// Returns a loader of these batches, or null if the rank has no inputs.
  std::unique_ptr<Loader> makeLoader(const DataSet &data,
                                     BatchSequence sequence);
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

  /// The bytes of a GPU that were in use once the first step had been issued.
  std::int64_t usedAfterFirstStep = 0;

private:
  /// Holds what the rank has for one entry.
  struct Runner {
    Runner(const Program &program, Rank &rank);

    /// True if `step()` loads its batches itself, which is alike on all ranks.
    bool isDivided() const { return program.accumulation.has_value(); }
    bool loadsWholeSteps() const { return graphs > 0 && isDivided(); }
    /// A device that has graphs makes this kind of prefetch.
    StepPrefetch &stepPrefetch() {
      return dynamic_cast<StepPrefetch &>(*prefetch);
    }

    const Program &program;
    const StepBatches batches;
    /// False on servers, and on stages that get all they need from others.
    const bool hasInputs;
    std::unique_ptr<RankProgram> rankProgram;
    std::vector<DeviceRange> inputs;
    /// Null where inputs are copied when they are needed, or there are none.
    std::unique_ptr<Prefetch> prefetch;
    /// The number of graphs that steps take in turn, or 0.
    std::int64_t graphs = 0;
    bool hasIssuedStep = false;
    /// Other entries overwrite its constants, which lie from this offset on.
    std::int64_t constantsBegin = 0;
    std::vector<std::byte> constants;
  };

  /// This is GraphRules::isRefused, with a note.
  bool isRefusedByAny(World &world, const std::string &reason);
  void readConstants(std::size_t entry);
  const StepBatches &batches() const override { return current->batches; }
  void load(std::int64_t batch) override;
  /// Fills a variable that holds an input's samples of the whole step.
  void loadWholeBatch(const Variable &variable);
  Loader *trainingLoader();
  /// Calls `take` with the training loader, and falls back to zeros.
  void takeOrZero(const std::function<void(Loader &)> &take);
  void zeroInputs();
  void finishCompute();
  /// The slot of the prefetch that holds the whole current step.
  int slot() const { return static_cast<int>(rank.stepIndex % 2); }

  const Job &job;
  RankLog &log;
  CallCheck *const checks;
  std::vector<Runner> runners;
  Runner *current = nullptr;
  double waited = 0, waitedForData = 0;

  std::int64_t firstLoadedStep = 0;
  std::unique_ptr<Loader> loader;
  /// Why the loader has failed, if it has.
  std::optional<CausedError> readError;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_LOOP_DATASTEPRUNNER_H
