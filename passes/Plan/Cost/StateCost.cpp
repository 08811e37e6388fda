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

StateCost::StateCost(const WeightBytes &weights,
                     const StatePlacements &placements) {
  for (auto [bytes, isSharded] :
       {std::pair(weights.read, placements.shardsValue()),
        std::pair(weights.master, placements.shardsMaster),
        std::pair(weights.gradients, placements.shardsGradient()),
        std::pair(weights.optimizer, placements.shardsState())})
    (isSharded ? sharded : replicated) += bytes;
}

double bucketBufferBytes(const dist::Placements &placements, double largestRead,
                         double largestGradient) {
  // One bucket is in use while the next one is in flight.
  return (placements.shardsValue() ? 2 * largestRead : 0) +
         (placements.shardsGradient() ? 2 * largestGradient : 0);
}

} // namespace partita::planner
