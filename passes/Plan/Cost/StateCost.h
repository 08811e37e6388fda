//===- StateCost.h - The memory of weights and their state ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Every estimate of the planner takes the bytes of parameters, gradients and
// optimizer state from here. They follow from placements and types, as they do
// in the scheduler, and a test compares the two.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_STATECOST_H
#define PARTITA_PASSES_PLAN_COST_STATECOST_H

#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "llvm/ADT/ArrayRef.h"
#include <string>

namespace partita::planner {

/// The bytes that belong to some weights, before any of them is sharded among
/// data-parallel ranks.
struct WeightBytes {
  /// The values that layers read. These are the 16-bit copies of the weights
  /// that have one, and `master` counts the fp32 values of those weights.
  double read = 0, master = 0;
  double gradients = 0, optimizer = 0;
  /// The part of `read` that is not trained.
  double frozen = 0;

  /// Describes a weight whose value has `bytes`, and whose optimizer keeps
  /// `stateFactor` times as many.
  static WeightBytes of(double bytes, bool isTrained, bool hasCopy,
                        double stateFactor);

  /// Returns the bytes of the weights in their own type.
  double values() const { return read + master / 2; }
  double total() const { return read + master + gradients + optimizer; }
  /// Returns the bytes that an update of all the weights reads and writes.
  double updateTraffic() const {
    return 3 * gradients + 2 * optimizer + master / 2;
  }

  WeightBytes &operator+=(const WeightBytes &other);
  WeightBytes &operator*=(double factor);
};

/// Where each kind of `WeightBytes` is kept.
struct StatePlacements : dist::Placements {
  /// True if the fp32 values are sharded and only their copies are gathered.
  bool shardsMaster = false;
  /// True if shards are also reduced across ZeRO groups, for which each rank
  /// keeps its shard of the gradients beside the whole ones.
  bool keepsGradientShard = false;
  /// True if micro-batches add up their gradients outside the buckets.
  bool keepsGradientSums = false;

  /// Returns the placements that the scheduler gives to weights of `method`
  /// that `owners` ranks hold alike. `reducesGradient` is false if their
  /// gradient is complete on each rank, and `reducesEachMicroBatch` is false if
  /// it is reduced only after the last micro-batch.
  static StatePlacements of(dist::SyncMethod method, int64_t owners,
                            bool reducesGradient = true,
                            bool reducesEachMicroBatch = true);
};

/// The bytes that outlive a step.
struct StateCost {
  /// Every owner holds `replicated`, and they divide `sharded` among them.
  double replicated = 0, sharded = 0;

  StateCost(const WeightBytes &weights, const StatePlacements &placements);

  /// Returns the bytes on a rank that owns `share` of the shards.
  double onRank(double share) const { return replicated + share * sharded; }
};

/// Returns the bytes of each kind on a rank that owns `share` of the shards.
WeightBytes bytesOnRank(const WeightBytes &weights,
                        const StatePlacements &placements, double share);

/// Returns the temporary bytes in which sharded values are gathered and sharded
/// gradients are produced, given the largest bucket of each.
double bucketBufferBytes(const dist::Placements &placements, double largestRead,
                         double largestGradient);

/// What a rank keeps in host memory.
struct Offloaded {
  WeightBytes state;
  double activations = 0;

  double total() const { return state.total() + activations; }

  /// Returns what the scheduler moves of these bytes under `dist.offload =
  /// kinds`, if the device lacks `excess` bytes and the host has `room`.
  Offloaded select(llvm::ArrayRef<std::string> kinds, double excess,
                   double room) const;

  // The rest returns the seconds that a rank waits for copies, which take
  // `beta` seconds for each byte. A pass computes for `seconds`.
  double forwardWait(double beta, double seconds) const;
  double backwardWait(double beta, double seconds, bool recomputes) const;
  double updateWait(double beta, bool needsGradientNorm) const;
};

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_COST_STATECOST_H
