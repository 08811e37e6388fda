//===- Divisions.h - Ways to divide devices into pipeline ranks -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_COST_DIVISIONS_H
#define PARTITA_PASSES_PLAN_COST_DIVISIONS_H

#include "dialects/Dist/Interfaces/PipelineChoice.h"
#include "passes/Plan/Cost/DeviceCost.h"

namespace partita::planner {

/// The devices of a pipeline rank, which wait for the slowest among them.
struct PipeRank {
  std::vector<int64_t> devices;
  const DeviceCost *slowest = nullptr;
  /// Of the device that has least.
  double memory = 0;
  /// The node of its first device, and the most devices that it has on a node.
  int64_t node = 0, perNode = 0;

  int64_t size() const { return int64_t(devices.size()); }
};

/// Pipeline ranks, in their order.
using Division = std::vector<PipeRank>;

/// Returns the pipeline ranks of `sizes[i]` consecutive entries of `devices`.
/// `costs` has all devices of the machine that may occur.
Division divide(const cost::Machine &machine, const RankCosts &costs,
                llvm::ArrayRef<int64_t> devices, llvm::ArrayRef<int64_t> sizes);

/// Returns the sizes that are worth trying for the pipeline ranks of `devices`:
/// equal ones, and those of their nodes and of the machine's groups.
std::vector<std::vector<int64_t>>
sizesOfPipeRanks(const cost::Machine &machine, llvm::ArrayRef<int64_t> devices);

/// Returns a division as it is, and then in other orders if its pipeline ranks
/// differ. Of many orders it returns those by memory and by speed.
std::vector<Division> ordersOf(const Division &division);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_COST_DIVISIONS_H
