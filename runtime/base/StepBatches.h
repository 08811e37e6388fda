//===- StepBatches.h - The batches that a step loads ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A step loads its samples at once, or as micro-batches. These take consecutive
// samples of the step's batch. In each, the batch shards that still have trips
// to make follow each other in order. The rest of the runtime only counts
// batches, and asks here which samples they hold.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_STEPBATCHES_H
#define PARTITA_RUNTIME_BASE_STEPBATCHES_H

#include "base/Tile.h"

#include <map>

namespace partita {

/// The batches that one rank loads in a step.
class StepBatches {
public:
  StepBatches(const Program &program, int rank);

  std::int64_t count() const { return trips + 1; }
  /// Returns the Rank::firstSample of a batch.
  std::int64_t firstSample(std::int64_t batch) const;

private:
  struct Samples {
    std::int64_t all = 0, beforeThisRank = 0;
  };
  /// The samples per batch of the shards that make so many trips.
  std::map<std::int64_t, Samples> byTrips;
  std::int64_t trips = 0, firstOfLast = 0;
};

/// Returns the number of batches that a rank loads in a step; 1 on a server.
std::int64_t batchesPerStep(const Program &program, int rank);

/// Returns input number `input` as the last batch of a step fills it.
Tensor lastInput(const Program &program, std::size_t input);

/// Returns what is wrong with the tables that these functions read, or "".
std::string findFaultOfBatches(const Program &program);

/// These return the samples that any of `ranks` reads, in ascending order: as
/// rows of an evaluated batch, and as places in the global batch of a step.
Dims rowsOfBatch(const Program &program, const std::vector<int> &ranks);
Dims placesInStep(const Program &program, const std::vector<int> &ranks);

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_STEPBATCHES_H
