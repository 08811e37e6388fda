//===- PipelineOrder.h - The order of a pipeline rank's actions -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_SIMULATOR_PIPELINEORDER_H
#define PARTITA_PASSES_ANALYSIS_SIMULATOR_PIPELINEORDER_H

#include "dialects/SPMD/IR/StepOrder.h"
#include "passes/Analysis/Simulator/CollectiveCost.h"

namespace partita::cost {

/// The name of every transfer, and its layer.
constexpr char kTransferName[] = "transfers between stages";

/// Gives a class of a pipeline its `order`, `fragments` and `messages`.
/// `made.step` must have one action for each of `spmd::actionsOf(step)`, and
/// gets those that differ between micro-batches: transfers, and the waits for
/// them. Their events are numbered on from `lastEvent`.
void addPipelineOrder(SimClass &made, mlir::func::FuncOp step,
                      const RankPlaces &places,
                      const CollectiveCost &collectives,
                      const CollectiveCost::Issuer &issuer, int64_t &lastEvent);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_SIMULATOR_PIPELINEORDER_H
