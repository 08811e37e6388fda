//===- StateCost.cpp - The memory of weights and their state --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/StateCost.h"

namespace partita::planner {

WeightBytes WeightBytes::of(double bytes, bool isTrained, bool hasCopy,
                            double stateFactor) {
  return {hasCopy ? bytes / 2 : bytes, hasCopy ? bytes : 0,
          isTrained ? bytes : 0, bytes * stateFactor};
}

WeightBytes &WeightBytes::operator+=(const WeightBytes &other) {
  read += other.read;
  master += other.master;
  gradients += other.gradients;
  optimizer += other.optimizer;
  return *this;
}

WeightBytes &WeightBytes::operator*=(double factor) {
  for (double *bytes : {&read, &master, &gradients, &optimizer})
    *bytes *= factor;
  return *this;
}

StatePlacements StatePlacements::of(dist::SyncMethod method, int64_t owners,
                                    bool reducesGradient,
                                    bool reducesEachMicroBatch) {
  const dist::SyncDefinition &definition = dist::definitionOf(method);
  if (owners <= 1 || (!reducesGradient && !definition.shardsReplicas()))
    return {};
  StatePlacements made{definition.placements(/*hasServers=*/false)};
  if (!reducesGradient || !reducesEachMicroBatch)
    made.gradient = dist::Holders::replicated;
  made.shardsMaster = made.shardsState() && definition.shardsReplicas();
  return made;
}

WeightBytes bytesOnRank(const WeightBytes &weights,
                        const StatePlacements &placements, double share) {
  auto held = [&](bool isSharded) { return isSharded ? share : 1; };
  double gradients = held(placements.shardsGradient());
  if (placements.keepsGradientShard && !placements.shardsGradient())
    gradients += share;
  if (placements.keepsGradientSums)
    ++gradients;
  return {weights.read * held(placements.shardsValue()),
          weights.master * held(placements.shardsMaster),
          weights.gradients * gradients,
          weights.optimizer * held(placements.shardsState())};
}

StateCost::StateCost(const WeightBytes &weights,
                     const StatePlacements &placements)
    : replicated(bytesOnRank(weights, placements, 0).total()),
      sharded(bytesOnRank(weights, placements, 1).total() - replicated) {}

double bucketBufferBytes(const dist::Placements &placements, double largestRead,
                         double largestGradient) {
  // One bucket is in use while the next one is in flight.
  return (placements.shardsValue() ? 2 * largestRead : 0) +
         (placements.shardsGradient() ? 2 * largestGradient : 0);
}

} // namespace partita::planner
