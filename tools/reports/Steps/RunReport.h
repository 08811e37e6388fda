//===- RunReport.h - the page of a traced run -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_STEPS_RUNREPORT_H
#define PARTITA_TOOLS_REPORTS_STEPS_RUNREPORT_H

#include "tools/reports/Compare/Comparison.h"
#include "tools/reports/Writers/Report.h"

namespace partita::sweep {

/// A trace beside the simulation of the program that has written it.
struct TracedRun {
  /// Simulates `scheduled` with the threads that the run had. Fails if the
  /// trace does not follow it.
  static llvm::Expected<TracedRun> of(compare::Trace trace,
                                      mlir::ModuleOp scheduled,
                                      cost::Machine machine, double jitter);

  /// Appends the timelines, and the times of layers and collectives.
  void addTo(report::Report &page) const;

  compare::Trace trace;
  std::vector<cost::SimClass> classes = {};
  cost::Simulation simulation = {};
  compare::Comparison comparison = {};
};

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_STEPS_RUNREPORT_H
