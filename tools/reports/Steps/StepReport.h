//===- StepReport.h - the report of one step --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_STEPS_STEPREPORT_H
#define PARTITA_TOOLS_REPORTS_STEPS_STEPREPORT_H

#include "tools/reports/Steps/StepSimulator.h"
#include "tools/reports/Writers/Printer.h"

namespace partita::sweep {

/// `samples` are those of an epoch, or 0.
void printStep(const report::Printer &out, const Step &step, int64_t samples);
/// Prints variants relative to `step`.
void printVariants(const report::Printer &out, const StepResult &step,
                   llvm::ArrayRef<Variant> variants);

/// The figures of a step and its machine.
report::Facts factsOf(const Step &step, int64_t samples);
report::Bars gainBars(const StepResult &step, llvm::ArrayRef<Variant> gains);
/// Appends the graph, the layers, the timeline and the memory. `ofLayers`
/// follows the table of layers.
void addDetails(report::Report &page, const Step &step,
                std::vector<report::Part> ofLayers = {});

/// `plans` may be empty; the first is that of `step`.
report::Report stepReport(const std::string &model, const Step &step,
                          int64_t samples, llvm::ArrayRef<Variant> plans);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_STEPS_STEPREPORT_H
