//===- Allocator.h - Stage, shares and micro-batches for given splits -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// For every ZeRO stage, with and without recomputation, and for a few ways to
// shard the state: what the state leaves of a device's memory gives its largest
// micro-batch, and Poplar's rule for the stage gives the shares. The step is
// then estimated in closed form. A saving must pay to be preferred to a simpler
// setup.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_ALLOCATOR_H
#define PARTITA_PASSES_PLAN_SEARCH_ALLOCATOR_H

#include "passes/Plan/Cost/Footprint.h"
#include "passes/Plan/Search/Planner.h"

namespace partita::planner {

/// A setup with the step that it is estimated to give.
struct Allocated {
  struct Rank {
    int64_t samples = 0, microBatch = 0, trips = 0;
    /// Its fraction of what is sharded.
    double stateShare = 0;
    /// Of parameters, gradients and optimizer state, and of all.
    double persistent = 0, memory = 0;
    double busySeconds = 0;
  };

  Setup setup;
  std::vector<Rank> ranks;
  double seconds = 0;
  /// Of the gradients' collectives, and what the step waits for them.
  double gradients = 0, exposed = 0;
  /// The rank whose memory is fullest, and whether that is enough.
  size_t fullest = 0;
  double fullness = 0;
  bool fits = false;
};

/// What batch shares are proportional to.
enum class ShareRule { speed, equal, dataSheet };

/// The balanced plan, with no saving but those that the options demand.
Allocated allocateAsGiven(const Footprint &footprint,
                          const PlannerOptions &options,
                          const Corrections &corrections);

struct Allocations {
  /// The best for each stage that fits, the best of all first. If none fits,
  /// the one that comes closest.
  std::vector<Allocated> list;
  /// Whether more memory could change them.
  bool isShortOfMemory = false;
};

/// Chooses all that the options leave open.
Allocations allocate(const Footprint &footprint, const PlannerOptions &options,
                     const Corrections &corrections, ShareRule rule);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_ALLOCATOR_H
