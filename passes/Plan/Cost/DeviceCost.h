//===- DeviceCost.h - What operations cost on each device -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_DEVICECOST_H
#define PARTITA_PASSES_PLAN_COST_DEVICECOST_H

#include "passes/Plan/Cost/StepGraph.h"

namespace partita::planner {

/// The launch of an operation on a rank that has `indices(loop, size)` of the
/// `size` indices of a loop, without halos. `fused`: see Operation. Nothing if
/// it takes no time.
std::optional<cost::LaunchShape>
localLaunch(const Signature &signature, unsigned fused,
            llvm::function_ref<int64_t(int, int64_t)> indices);

/// Devices of one speed and memory.
struct DeviceCost {
  cost::DeviceGroup group;
  int64_t ranks = 0;
  /// What a node does meanwhile, and a rank's share of its cores.
  cost::Load load = {};
  double coresOfRank = 0;
  /// Multiplies modelled times: for cores that others want as well, or so that
  /// an equal share of the batch takes what the profile says.
  double slowness = 1;
  /// Of the forward and backward pass, at an equal share of the batch.
  double samplesPerSecond = 0;
  /// A rank's share of its host's memory, and the seconds of a byte on the way
  /// there.
  double hostRoom = 0, hostBeta = 0;

  double seconds(const cost::LaunchShape &shape) const {
    return slowness * cost::launchSeconds(shape, group.kind, load);
  }
  /// Seconds to stream `bytes` through its memory.
  double stream(double bytes) const;
};

/// The devices of the first ranks of a machine.
struct RankCosts {
  RankCosts(const StepGraph &graph, const cost::Machine &machine,
            int64_t ranks);

  std::vector<DeviceCost> kinds;
  /// By rank, its place in `kinds`.
  std::vector<size_t> kindOfRank;

  const DeviceCost &of(int64_t rank) const {
    return kinds[kindOfRank[size_t(rank)]];
  }
};

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_COST_DEVICECOST_H
