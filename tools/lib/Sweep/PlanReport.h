//===- PlanReport.h - the report of a plan ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_SWEEP_PLANREPORT_H
#define PARTITA_TOOLS_LIB_SWEEP_PLANREPORT_H

#include "passes/Plan/Request/PlanReader.h"
#include "tools/lib/Report/Printer.h"
#include "tools/lib/Sweep/StepSimulator.h"

namespace partita::sweep {

/// `options` with the machine and the decisions of a plan.
ModelOptions withPlan(ModelOptions options, const planner::FoundPlan &found);

/// Advice if ranks duplicate computation, else "".
std::string describeIdleRanks(const planner::FoundPlan &found);

/// The layers with reasons, the baselines, and statistics of the search.
void printPlan(const report::Printer &out, const planner::FoundPlan &found);
/// The splits that a layer could have, and the step that each leads to.
void printAlternatives(const report::Printer &out,
                       const planner::FoundPlan &found,
                       const std::string &layer);
/// One line for each entry in which two plan files differ.
void printDifferences(const report::Printer &out, const plan::Plan &before,
                      const plan::Plan &after);

/// `step` is that of the chosen plan, or says why there is none.
report::Report planReport(const std::string &model,
                          const planner::FoundPlan &found, const Step &step);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_LIB_SWEEP_PLANREPORT_H
