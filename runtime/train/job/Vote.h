//===- Vote.h - What all ranks decide alike ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Ranks may leave the steps only together. Each casts a request after each
// step, and no step waits for the count. Once they have stopped, they agree on
// signals and faults.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_JOB_VOTE_H
#define PARTITA_RUNTIME_TRAIN_JOB_VOTE_H

#include "base/Cause.h"
#include "partita/backend.h"
#include "step/Agreement.h"

#include <array>
#include <deque>

namespace partita {

/// An error that all ranks meet at the same point, so that none has to be
/// ended by another and the message is needed once.
class AgreedError : public CausedError {
public:
  using CausedError::CausedError;
};

/// Returns the texts of all ranks in their order on rank 0, and "" on others.
std::string concatenateTexts(World &world, const std::string &mine);

/// The reason why a step must not count.
struct Fault {
  /// A file that cannot be read or written explains the other kinds, and a
  /// broken assumption the last two.
  enum Kind { file, assumption, loss, gradient };

  /// Keeps what was noted first about the earliest step.
  void note(std::int64_t at, Kind kind, const std::string &text);
  /// Does the same for an error of the kind `file`, and keeps its cause.
  void note(std::int64_t at, const CausedError &error);
  Cause cause() const;

  explicit operator bool() const { return step != INT64_MAX; }

  std::int64_t step = INT64_MAX;
  /// Each Kind has a text: a whole message for a file or an assumption, the
  /// value of a loss in words, and the name of a gradient.
  std::array<std::string, 4> texts;
  /// This belongs to the text of the kind `file`.
  Cause causeOfFile = Cause::other;
};

/// Why a rank asks all ranks to stop between two steps. The last one wins.
enum class StopRequest : std::int64_t { none, snapshot, checkpoint, end };

/// What a rank reports of each step.
struct StepFigures {
  double loss = 0, gradientNorm = 0;
  /// This is positive if the step or an earlier one has a fault.
  double faults = 0;
};

/// One rank's end of the vote. All ranks make the same calls on their own
/// threads: `endStep` and `cast` after each step, and `drain` and `agree`
/// whenever they stop.
class Vote {
public:
  virtual ~Vote() = default;

  /// Hands in the figures of a step that is done. Returns what all ranks have
  /// agreed to do after that step.
  virtual StopRequest endStep(std::int64_t step, const StepFigures &own) = 0;
  /// Asks for a stop, which comes after the next step at the earliest.
  virtual void cast(StopRequest request) = 0;
  /// Returns what the next `endStep`, that of `step`, will return, so that the
  /// step after it can be issued first. Only for GPUs with streams of their
  /// own.
  virtual StopRequest peek(std::int64_t step) = 0;

  /// Returns the whole job's figures of the oldest step that has not been
  /// taken, once they are known.
  std::optional<StepFigures> takeFigures();

  /// Returns when the figures of all steps are known. The streams are idle.
  virtual void drain() {}
  /// Waits for all ranks, makes `fault` the earliest of theirs, and returns the
  /// highest signal that any has received. The streams are idle.
  int agree(Fault &fault);
  /// Ends what is under way, also after a failure.
  virtual void finish() noexcept {}

protected:
  explicit Vote(World &world);

  World &world;
  /// This group of all ranks uses host memory.
  std::unique_ptr<Communicator> everybody;
  std::mutex mutex;
  std::deque<StepFigures> figures;
};

/// Makes the vote of ranks that wait for each other in every step. A request is
/// queued behind the communication of a step and read after the next one.
std::unique_ptr<Vote> makeLockstepVote(Rank &rank, World &world);

/// Makes the vote of replicas that may be several steps apart, and that a
/// collective in each step would tie together again. A thread of each rank
/// meets the others ten times per second. They add up the figures of the steps
/// that all have done, and on a request they appoint the first step that nobody
/// has left behind. Once a site is lost, each other site does so by itself, and
/// asks for the end. `share` is the replica's part of the batch.
std::unique_ptr<Vote> makeBackgroundVote(Device &device, World &world,
                                         int replicas, Failure &failure,
                                         double share = 1);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_JOB_VOTE_H
