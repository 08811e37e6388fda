//===- Footprint.h - What a choice of splits asks of ranks ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Seconds and bytes as functions of the micro-batch, for every kind of device:
// the curves that Poplar measures, from the cost model or from a profile.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_FOOTPRINT_H
#define PARTITA_PASSES_PLAN_COST_FOOTPRINT_H

#include "passes/Plan/Cost/GridProblem.h"
#include "passes/Plan/Solver/Allocation.h"

namespace partita::planner {

struct Footprint {
  /// Parameters that are replicated over the same axes and synchronized alike.
  struct WeightSet {
    Axes axes = 0, owners = 0;
    bool isTrained = false, isGiven = false;
    dist::SyncMethod method = dist::SyncMethod::all_reduce;
    /// As in Inventory::Weight, of all of them.
    double serial = 0, overlapped = 0;
  };
  /// A rank's shards of a set, before ZeRO.
  struct SetBytes : WeightBytes {
    /// The bytes of the largest weight, and of the filters of convolutions.
    double largest = 0, filters = 0;
    /// A weight that is larger than a bucket has one to itself.
    double buckets = 0;
  };
  /// Ranks with the same device and the same shards, but for the batch.
  struct RankKind {
    const DeviceCost *device = nullptr;
    /// By axis, its fraction if shards follow speed.
    llvm::SmallVector<double, 2> fractions;
    /// By set.
    std::vector<SetBytes> weights = {};
    /// The forward pass leaves `fixedBytes` for the backward pass, and
    /// `savedBytes` for each sample. The gradients that enter and leave a layer
    /// take `workingBytes` for each sample.
    double fixedBytes = 0, savedBytes = 0, workingBytes = 0;
    /// Of the forward and backward pass.
    allocation::TimeCurve curve = {};
  };
  /// Batch shards whose ranks are of the same kinds.
  struct ShardKind {
    std::vector<size_t> kinds;
    /// Its ranks wait for each other in every layer.
    allocation::TimeCurve curve = {};
  };

  /// Consecutive layers whose weights fill a bucket, as shares of the bytes of
  /// all weights and of the seconds of the forward pass.
  struct Stretch {
    double weights = 0, seconds = 0;
  };

  /// `followsSpeed`: whether model and domain shards do.
  Footprint(std::shared_ptr<GridProblem> grid, search::Choice choice,
            bool followsSpeed);

  /// The seconds of each launch of an inventory of these splits, all `count`
  /// together, on a rank that has `samples` samples and the first kind's
  /// shards.
  std::vector<double> secondsOf(const Inventory &inventory,
                                const DeviceCost &device,
                                int64_t samples) const;
  /// The bytes of a tensor on such a rank; for each sample, if it has samples.
  double bytesOf(const Inventory::Stored &stored) const;

  /// Whether more than `share` of a rank's state is held by other ranks too, so
  /// that a ZeRO stage would shard it.
  bool hasReplicatedState(double share) const;

  std::shared_ptr<GridProblem> grid;
  search::Choice choice;
  /// This is equal for two footprints on the same devices that shard every
  /// tensor alike, whatever their axes are called.
  size_t shardings = 0;
  Axes batchAxes = 0;
  /// As in Setup.
  std::vector<std::vector<double>> fractions;
  /// Whether model or domain shards lie on unequal devices.
  bool hasUnevenShards = false;
  /// A step without micro-batches waits `reshardSeconds` for its reshards. Each
  /// further micro-batch pays `reshardLatency` again for each of them.
  double reshardSeconds = 0, reshardLatency = 0;
  int64_t numReshards = 0;
  /// The stretches cover the forward pass, in its order.
  std::vector<Stretch> stretches;
  std::vector<WeightSet> sets;
  /// Of the parameters whose gradients are reduced, on the rank with most.
  double trainedBytes = 0;
  std::vector<RankKind> kinds;
  std::vector<ShardKind> shardKinds;
  /// By rank.
  std::vector<size_t> kindOfRank, shardOfRank;
  std::vector<size_t> kindOfShard;
  /// The sizes at which the curves have points.
  std::vector<int64_t> microBatches;
};

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_COST_FOOTPRINT_H
