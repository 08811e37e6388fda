//===- Replicas.h - The replicas of decentralized training ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_REPLICAS_H
#define PARTITA_DIALECTS_DIST_INTERFACES_REPLICAS_H

#include "dialects/Dist/IR/OuterStep.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/Dist/Interfaces/PlanSettings.h"
#include "mlir/IR/BuiltinOps.h"

namespace partita::dist {

/// Sets `dist.gossip` and the parameters' phases on a module whose splits are
/// complete. Replicas lie along the axes outside `dist.zero_group`, else along
/// those of the batch. A single replica needs no attribute.
mlir::LogicalResult formReplicas(mlir::ModuleOp module,
                                 const PlanSettings &settings);

/// Returns the fragments in which a module with an outer step is mixed.
std::vector<Fragment> fragmentsOf(mlir::ModuleOp module);

/// The fraction of a tensor's dimension `dim` that `rank`'s replica holds.
double fractionOfReplica(GossipAttr gossip, GridAttr grid, LayoutAttr layout,
                         mlir::RankedTensorType type, int64_t dim,
                         int64_t rank);

/// The fraction of a step's samples that `rank`'s replica takes in all its
/// micro-steps.
double fractionOfReplica(GossipAttr gossip, GridAttr grid, MicroStepsAttr steps,
                         int64_t rank);

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_REPLICAS_H
