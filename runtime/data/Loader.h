//===- Loader.h - Batches, read ahead ---------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each rank has a loader: a thread that reads the rank's part of the next
// batch while the current one is trained.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DATA_LOADER_H
#define PARTITA_DATA_LOADER_H

#include "base/StepBatches.h"
#include "data/Labels.h"
#include "partita/backend.h"

#include <condition_variable>
#include <exception>
#include <functional>
#include <mutex>
#include <thread>

namespace partita {

class SampleQueue;

/// A rank's parts of one batch, one dense buffer per input; empty for inputs
/// that were not asked for, and all of them where batches are prefetched.
struct Batch {
  std::vector<std::vector<std::byte>> inputs;
  /// A prefetched batch lies in this slot of this prefetch.
  Prefetch *prefetch = nullptr;
  int slot = 0;
};

/// Who reads a batch: a thread of the loader while the rank computes the one
/// before, or the rank's own thread when it takes it.
enum class Reading { ahead, whenTaken };

/// Says where the batches of one entry come from, and how they reach a device.
struct Feed {
  const Program &program;
  /// This is null if the rank reads nothing for the entry.
  const DataSet *data = nullptr;
  Prefetch *prefetch = nullptr;
  /// True if a slot of the prefetch holds all batches of a step, which are then
  /// taken by `takeStep`.
  bool readsWholeSteps = false;
};

/// These batches of one entry follow each other, as those of a step do.
struct BatchGroup {
  std::size_t entry = 0;
  std::int64_t batches = 1;
  /// If this is set, the batches cannot be read.
  std::string error = {};
  /// The batches have so many samples together, or 0 if that is not told. The
  /// labels of a step's further rows are made ignored ones.
  std::int64_t rows = 0;
  /// This is the cause of `error`.
  Cause cause = Cause::other;
};

/// Says what a loader reads. Whoever reads calls its functions.
struct BatchSequence {
  std::int64_t groups = 0;
  std::function<BatchGroup(std::int64_t group)> groupAt;
  /// Names the sample at a place of a batch, over all ranks.
  std::function<std::int64_t(std::int64_t group, const BatchGroup &,
                             std::int64_t batch, std::int64_t place)>
      idOf;
  /// True if the groups are training steps, whose last batch may be smaller.
  bool areSteps = false;
  /// If the first step is read whole, it lies in this slot.
  int firstSlot = 0;
};

/// Reads a rank's parts of a sequence of batches.
class Loader {
public:
  /// `feeds` has one for each entry. Everything given must outlive the loader.
  /// Where a feed has a prefetch, batches are read ahead and taken by `deliver`
  /// only, else by `takeTo` or, where they are read ahead, `next`.
  Loader(const std::vector<Feed> &feeds, int rank, BatchSequence sequence,
         Reading reading);
  /// Reads batches of one shape. `idOf(k, i)` names the i-th sample of the
  /// k-th.
  Loader(const Program &program, const DataSet &data, int rank,
         std::int64_t batches,
         const std::function<std::int64_t(std::int64_t, std::int64_t)> &idOf,
         Prefetch *prefetch = nullptr, Reading reading = Reading::ahead);
  Loader(const Loader &) = delete;
  Loader &operator=(const Loader &) = delete;
  ~Loader();

  /// The next batch, valid until the next call. Throws what reading it threw.
  const Batch &next();

  /// Copies or reads the next batch to where its inputs are in host memory, one
  /// place for each. Throws what reading it threw.
  void takeTo(const std::vector<std::byte *> &places);

  /// Makes the next batch the inputs of what is issued on `compute` from now
  /// on; the one after it begins to travel as soon as it has been read. Throws
  /// what reading it threw.
  void deliver(Stream &compute);

  /// Returns when all batches of the next step lie in their slot, from which
  /// StepPrefetch::deliverInStep takes them. Throws what reading them threw.
  void takeStep(StepPrefetch &from, int slot, Stream &compute);

  /// Returns the tally of the labels that this rank owns in a step, from 0.
  /// That is the next to be taken, or up to `stepsCountedAhead` later. If they
  /// cannot be read it is empty, and taking the next batch throws.
  LabelTally tallyOfStep(std::int64_t step);

  /// Seconds spent in `next`, `takeTo` or `deliver` because the batch was not
  /// ready.
  double waitedSeconds() const { return waited; }

private:
  /// Holds what this rank reads of the batches of an entry.
  struct Part : Feed {
    /// A source is null for an input that was not asked for, or that other
    /// stages read.
    std::vector<const SampleSource *> sources = {};
    std::vector<Tile> tiles = {}, lastTiles = {};
    /// This is the result of `ignorableLabels`.
    const Input *labels = nullptr;
    /// This is the input of the labels if this rank counts them.
    std::optional<std::size_t> counted = std::nullopt;
    /// This tells where each micro-batch lies in a step.
    std::optional<StepBatches> batches = std::nullopt;
    /// For each row that this rank reads of an ordinary and of a last batch,
    /// these have the number of ranks on its host that do.
    std::map<std::int64_t, int> readers = {}, lastReaders = {};
    /// So many batches are ordered from the workers ahead of time.
    std::int64_t lookahead = 0;
  };
  /// Points to a batch of the sequence, and counts those before it.
  struct Cursor {
    std::int64_t group = 0, batch = 0, count = 0;
    /// This is known once `reach` has been called for the group.
    std::optional<BatchGroup> shape = std::nullopt;

    void advance() {
      ++batch;
      ++count;
    }
  };

  void addPart(const Feed &feed, int rank, bool countsLabels);
  /// Moves a cursor on until it points to a batch; false at the end.
  bool reach(Cursor &at) const;
  const Part &partAt(const Cursor &at) const { return parts[at.shape->entry]; }
  bool endsStep(const Cursor &at) const {
    return sequence.areSteps && at.batch + 1 == at.shape->batches;
  }
  const Tile &tileAt(const Cursor &at, std::size_t input) const {
    return (endsStep(at) ? partAt(at).lastTiles : partAt(at).tiles)[input];
  }
  Dims idsOf(const Cursor &at, const Tile &tile) const;
  /// Gives the rows that only fill up a step the weight 0 in its loss.
  void ignoreFilling(const Cursor &at, const Tile &tile,
                     std::int64_t *labels) const;

  void noteDelivery();
  void serve();
  /// Reads what is taken as number `index`. Returns false if the loader ends.
  bool fill(std::int64_t index);
  /// Waits until `count` has come to `least`; false when the loader ends.
  bool await(const std::int64_t &count, std::int64_t least);
  void orderNext();
  /// Orders what is soon read, and at least so many batches.
  void orderAhead(std::int64_t least = 0);
  /// Returns when workers have made the batch at a cursor.
  void awaitSamples(const Cursor &at);
  void countLabels();
  /// Reads the batch at `unread`, which `reach` has found.
  void read(const std::vector<std::byte *> &places);

  std::vector<Part> parts;
  const BatchSequence sequence;
  Reading reading;
  /// True if this rank counts the labels of some entry.
  bool hasTallies = false;

  /// This is null unless workers make the samples.
  std::unique_ptr<SampleQueue> queue;
  Cursor unread, unordered, uncounted;
  std::int64_t received = 0;

  /// One batch is in use while the other is filled.
  Batch slots[2];
  std::mutex mutex;
  std::condition_variable changed;
  std::int64_t ready = 0;
  std::int64_t taken = 0;
  /// This counts the taken batches or steps that were handed to the device.
  std::int64_t delivered = 0;
  /// These are the tallies of the latest steps that were counted.
  std::map<std::int64_t, LabelTally> tallies;
  std::int64_t stepsCounted = 0, stepsAhead = 0;
  bool closing = false;
  std::exception_ptr failure;
  double waited = 0;
  std::thread thread;
};

} // namespace partita

#endif // PARTITA_DATA_LOADER_H
