//===- MicroSteps.h - Which samples a micro-step takes ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Micro-steps take consecutive samples of the step's batch. In each, the batch
// shards that still have trips to make follow each other in order.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_MICROSTEPS_H
#define PARTITA_RUNTIME_DATA_MICROSTEPS_H

#include "base/Tile.h"
#include <map>

namespace partita {

/// The micro-steps of one rank; without accumulation there is one, the step.
class MicroSteps {
public:
  MicroSteps(const Program &program, int rank);

  /// The trips of `accumulate()`, and `step()`.
  std::int64_t count() const { return trips + 1; }
  /// See Rank::firstSample.
  std::int64_t firstSample(std::int64_t microStep) const;

private:
  struct Samples {
    std::int64_t all = 0, beforeThisRank = 0;
  };
  /// Samples per micro-batch of the shards with so many trips.
  std::map<std::int64_t, Samples> byTrips;
  std::int64_t trips = 0, firstOfLast = 0;
};

/// Input number `input` as `step()` reads it.
Tensor lastInput(const Program &program, std::size_t input);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_MICROSTEPS_H
