//===- StageReport.h - The stages of a found plan ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_SWEEP_STAGEREPORT_H
#define PARTITA_TOOLS_LIB_SWEEP_STAGEREPORT_H

#include "passes/Plan/Search/Planner.h"
#include "tools/lib/Report/Printer.h"

namespace partita::sweep {

// These take a plan with stages.

report::Table stageTable(const planner::Candidate &plan);

/// Prints the stages, the pipeline ranks and the settings of the pipeline.
void printStages(const report::Printer &out, const planner::Candidate &plan);

/// Says which pipeline rank or link sets the pace, and what is left to bubbles.
std::string bottleneckOfStages(const planner::Candidate &plan);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_LIB_SWEEP_STAGEREPORT_H
