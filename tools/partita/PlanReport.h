//===- PlanReport.h - A plan as a report with pictures ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The table of layers with its reasons, and a plan as a report.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_PLANREPORT_H
#define PARTITA_TOOLS_PARTITA_PLANREPORT_H

#include "PlanSearch.h"
#include "StepSimulator.h"
#include "tools/lib/Report/Report.h"

namespace partita::driver {

/// Why a layer is split and combined as it is, in words with the numbers that
/// decide; `step` is the step's seconds. "" where there is nothing to say.
std::string reasonOf(const planner::LayerEstimate &layer, double step);

/// What would have to be faster for the step to be shorter.
std::string bottleneckOf(const FoundPlan &found);

/// A row of the table of layers: one layer, all with the same decision, or all
/// that hardly matter.
struct LayerRow {
  std::string name, why;
  /// Sums of the row; the decisions of the first layer.
  planner::LayerEstimate estimate;
  /// Further layers in the row, of repeated blocks.
  int alike = 0;
};
std::vector<LayerRow> layerRows(const planner::Estimate &estimate);

/// The plan beside others, its decisions with reasons, and its step as the
/// simulator plays it: timeline, layers, communication, memory.
report::Report planReport(const std::string &model, const ModelOptions &options,
                          StepSimulator &simulator, const FoundPlan &found);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_PLANREPORT_H
