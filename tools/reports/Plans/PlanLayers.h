//===- PlanLayers.h - the layers of a plan, for its report ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_PLANS_PLANLAYERS_H
#define PARTITA_TOOLS_REPORTS_PLANS_PLANLAYERS_H

#include "passes/Plan/Search/Candidate.h"
#include "tools/reports/Steps/LayerFigures.h"

namespace partita::sweep {

/// Returns the layers of a plan's estimate with the sync methods that its
/// program has. The estimate knows nothing of ZeRO and servers, and also names
/// splits and methods for one rank.
std::vector<planner::LayerEstimate> layersOf(const planner::Candidate &plan);

/// Returns what the search knows about each of the layers of `step`. Sync
/// methods and exposed times are those of `step`, so that the two agree.
std::vector<planner::LayerEstimate> decisionsOf(const planner::Candidate &plan,
                                                const StepByLayers &step);

/// Returns the method that the program uses where the estimate says `sync`.
std::string syncInProgram(const planner::Candidate &plan,
                          const std::string &sync, bool isGiven);

/// Says why a layer has its split and sync method, with the numbers that
/// decide. `step` is in seconds.
std::string reasonOf(const planner::LayerEstimate &layer, double step);

/// Returns "data parallel", or "tensor parallel in 2 layers, replicated in 1".
std::string describeParallelism(const planner::StepGraph &graph,
                                llvm::ArrayRef<planner::LayerEstimate> layers);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_PLANS_PLANLAYERS_H
