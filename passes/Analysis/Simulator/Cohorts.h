//===- Cohorts.h - Ranks that do not keep in step ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Ranks of a class have the same program. Under gossip they still differ in
// where their peers are, in a pipeline too, and with jitter each has a pace of
// its own. A cohort is the ranks of a class that can be played as one.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_SIMULATOR_COHORTS_H
#define PARTITA_PASSES_ANALYSIS_SIMULATOR_COHORTS_H

#include "mlir/IR/BuiltinOps.h"
#include "passes/Analysis/Simulator/RankPlaces.h"

namespace partita::cost {

/// The groups that mix in each round of one period; none without gossip.
std::vector<RankGroups> mixingGroupsOf(mlir::ModuleOp module);

/// By rank a number, equal for those whose groups lie alike on the nodes in
/// every round. With jitter replicas drift apart and have numbers of their own,
/// up to a limit. Without gossip all are 0.
std::vector<size_t> cohortsOf(mlir::ModuleOp module,
                              const DevicesInUse &devices, bool hasJitter);

/// Refines a number for each rank until ranks with the same number have, for
/// each mailbox, peers with the same number behind the same level of links.
void separateByPeers(mlir::ModuleOp module, const DevicesInUse &devices,
                     std::vector<size_t> &numbers);

/// Factors on the compute time of ranks that wait for each other, for a
/// multiple of `period` steps: in each that of the slowest. Those of one rank
/// are normal, with mean 1 and deviation `jitter`, and depend on its number
/// alone.
std::vector<double> paceOf(llvm::ArrayRef<int64_t> ranks, double jitter,
                           size_t period);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_SIMULATOR_COHORTS_H
