//===- StateCost.cpp - The memory of weights and their state --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Cost/StateCost.h"
#include "dialects/Dist/IR/Offload.h"
#include "llvm/ADT/STLExtras.h"
#include <algorithm>

namespace partita::planner {

WeightBytes WeightBytes::of(double bytes, bool isTrained, bool hasCopy,
                            double stateFactor) {
  return {hasCopy ? bytes / 2 : bytes, hasCopy ? bytes : 0,
          isTrained ? bytes : 0, bytes * stateFactor, isTrained ? 0 : bytes};
}

WeightBytes &WeightBytes::operator+=(const WeightBytes &other) {
  read += other.read;
  master += other.master;
  gradients += other.gradients;
  optimizer += other.optimizer;
  frozen += other.frozen;
  return *this;
}

WeightBytes &WeightBytes::operator*=(double factor) {
  for (double *bytes : {&read, &master, &gradients, &optimizer, &frozen})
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
          weights.optimizer * held(placements.shardsState()),
          weights.frozen * held(placements.shardsValue())};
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

Offloaded Offloaded::select(llvm::ArrayRef<std::string> kinds, double excess,
                            double room) const {
  bool isAutomatic = llvm::is_contained(kinds, "auto");
  double left = isAutomatic ? std::min(excess, room) : room;
  using dist::OffloadKind;
  auto take = [&](OffloadKind kind, double bytes) {
    bytes = isAutomatic || llvm::is_contained(kinds, stringifyOffloadKind(kind))
                ? std::max(0.0, std::min(bytes, left))
                : 0;
    left -= bytes;
    return bytes;
  };
  Offloaded moved;
  moved.state.optimizer = take(OffloadKind::optimizer, state.optimizer);
  moved.state.master = take(OffloadKind::master, state.master);
  moved.activations = take(OffloadKind::activations, activations);
  moved.state.frozen = take(OffloadKind::frozen, state.frozen);
  moved.state.gradients = take(OffloadKind::gradients, state.gradients);
  moved.state.read = moved.state.frozen +
                     take(OffloadKind::weights, state.read - state.frozen);
  return moved;
}

/// Returns the part of the copies of a pass that its computation does not hide.
static double waitFor(double copies, double computation) {
  // The first upload and the last download of a pass hide behind nothing.
  constexpr double kEnds = 0.1;
  return std::max(copies - computation, kEnds * copies);
}

double Offloaded::forwardWait(double beta, double seconds) const {
  return waitFor(beta * std::max(state.read, activations), seconds);
}

double Offloaded::backwardWait(double beta, double seconds,
                               bool recomputes) const {
  // The gradients go back at the same time, since the link is full duplex.
  return waitFor(beta * ((recomputes ? 2 : 1) * state.read + activations +
                         state.gradients),
                 seconds);
}

double Offloaded::updateWait(double beta, bool needsGradientNorm) const {
  return beta * (state.total() - state.frozen +
                 (needsGradientNorm ? state.gradients : 0));
}

} // namespace partita::planner
