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
};

/// Who reads a batch: a thread of the loader while the rank computes the one
/// before, or the rank's own thread when it takes it.
enum class Reading { ahead, whenTaken };

/// Says how the batches of a loader make up training steps.
struct BatchGrouping {
  /// The last of so many batches may be smaller. Outside training this is 0.
  std::int64_t perStep = 0;
  /// True if a slot of the prefetch holds all batches of a step. They are then
  /// taken by `takeStep`, and the first step lies in `firstSlot`.
  bool readsWholeSteps = false;
  int firstSlot = 0;
};

/// Reads a rank's parts of a sequence of batches.
class Loader {
public:
  /// `idOf(k, i)` names the i-th sample of the k-th batch over all ranks; it is
  /// called by whoever reads, for k from 0 to `batches` - 1.
  /// Everything given must outlive the loader. Where `prefetch` is given,
  /// batches are read ahead and taken by `deliver` only, else by `takeTo` or,
  /// where they are read ahead, `next`.
  Loader(const Program &program, const DataSet &data, int rank,
         std::int64_t batches,
         std::function<std::int64_t(std::int64_t, std::int64_t)> idOf,
         Prefetch *prefetch = nullptr, Reading reading = Reading::ahead,
         BatchGrouping grouping = {});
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
  void takeStep(StepPrefetch &from, Stream &compute);

  /// Returns the tally of the labels that this rank owns in a step, from 0.
  /// That is the next to be taken, or up to `stepsCountedAhead` later. If they
  /// cannot be read it is empty, and taking the next batch throws.
  LabelTally tallyOfStep(std::int64_t step);

  /// Seconds spent in `next`, `takeTo` or `deliver` because the batch was not
  /// ready.
  double waitedSeconds() const { return waited; }

private:
  void serve();
  /// Waits until `count` has come to `least`; false when the loader ends.
  bool await(const std::int64_t &count, std::int64_t least);
  bool endsStep(std::int64_t index) const {
    return grouping.perStep > 0 && (index + 1) % grouping.perStep == 0;
  }
  const Tile &tileIn(std::int64_t index, std::size_t input) const {
    return (endsStep(index) ? lastTiles : tiles)[input];
  }
  Dims idsOf(std::int64_t index, const Tile &tile) const;
  void orderAhead();
  /// Returns when workers have made the batches before `end`.
  void awaitSamples(std::int64_t end);
  void countLabels(std::int64_t first);
  void read(std::int64_t index, const std::vector<std::byte *> &places);
  std::vector<std::byte *> placesIn(int slot, std::int64_t batch);
  int slotOf(std::int64_t index) const {
    return static_cast<int>((grouping.firstSlot + index) % 2);
  }

  const Program &program;
  /// Null for an input that was not asked for, or that other stages read.
  std::vector<const SampleSource *> sources;
  std::int64_t batches;
  std::function<std::int64_t(std::int64_t, std::int64_t)> idOf;
  Prefetch *prefetch;
  Reading reading;
  BatchGrouping grouping;
  std::vector<Tile> tiles, lastTiles;
  /// This is the input of the labels if this rank counts them.
  std::optional<std::size_t> counted;

  /// This is null unless workers make the samples.
  std::unique_ptr<SampleQueue> queue;
  /// For each row that this rank reads of an ordinary and of a last batch, the
  /// number of ranks on its host that do.
  std::map<std::int64_t, int> readers, lastReaders;
  /// These count batches.
  std::int64_t lookahead = 0, ordered = 0, received = 0, released = 0;

  /// One batch is in use while the other is filled.
  Batch slots[2];
  std::mutex mutex;
  std::condition_variable changed;
  std::int64_t ready = 0;
  std::int64_t taken = 0;
  /// Of the batches taken, those that lie in the inputs of a device.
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
