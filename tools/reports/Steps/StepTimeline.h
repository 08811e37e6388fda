//===- StepTimeline.h - steps as timelines ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_STEPS_STEPTIMELINE_H
#define PARTITA_TOOLS_REPORTS_STEPS_STEPTIMELINE_H

#include "passes/Analysis/Simulator/Simulator.h"
#include "tools/reports/Compare/Trace.h"
#include "tools/reports/Writers/Report.h"

namespace partita::sweep {

report::Timeline simulatedTimeline(const std::vector<cost::SimClass> &classes,
                                   const cost::Simulation &simulation);

/// Sets the step of `trace` with this number above the simulated one, for the
/// first rank of each class. Both have the same scale.
report::Timeline comparedTimeline(const std::vector<cost::SimClass> &classes,
                                  const cost::Simulation &simulation,
                                  const compare::Trace &trace, int64_t step);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_STEPS_STEPTIMELINE_H
