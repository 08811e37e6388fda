//===- SimulationReport.h - Simulated steps as reports ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Fills the parts of a report (tools/lib/Report) with what was simulated.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_SIMULATIONREPORT_H
#define PARTITA_TOOLS_PARTITA_SIMULATIONREPORT_H

#include "SweepAnswers.h"

namespace partita::driver {

/// A plan that the simulated one is compared with.
struct ComparedPlan {
  std::string name;
  StepResult result;
};

/// The figures of a step, and what more of a resource would bring.
report::Facts factsOf(const SweepAnswer &answer, int64_t samples);
report::Bars gainsOf(const StepResult &result,
                     const std::vector<WhatElse> &more);

/// Plan comparison, layers, communication, timeline and memory of a step.
std::vector<report::Section>
sectionsOf(const StepResult &result, const StepDetails &details,
           const cost::Machine &machine,
           const std::vector<ComparedPlan> &compared);

/// What was simulated, for one step.
report::Report stepReport(const std::string &model, const SweepAnswer &answer,
                          int64_t samples, const StepDetails &details,
                          const std::vector<ComparedPlan> &compared);

/// The points of a sweep, its curves, and the best point in detail.
report::Report sweepReport(const SweepAnswers &answers,
                           const StepDetails &best);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_SIMULATIONREPORT_H
