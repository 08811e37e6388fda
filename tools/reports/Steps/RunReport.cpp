//===- RunReport.cpp - the page of a traced run ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/reports/Steps/RunReport.h"
#include "passes/Analysis/Simulator/ProgramCost.h"
#include "tools/reports/Steps/StepTimeline.h"
#include "llvm/Support/FormatVariadic.h"

using namespace partita::report;
using llvm::formatv;

namespace partita::sweep {

llvm::Expected<TracedRun> TracedRun::of(compare::Trace trace,
                                        mlir::ModuleOp scheduled,
                                        cost::Machine machine, double jitter) {
  for (cost::DeviceGroup &group : machine.groups)
    if (group.isHost())
      group.threads = trace.threads;
  TracedRun run{std::move(trace)};
  run.classes = cost::simulationOf(scheduled, machine, jitter);
  run.simulation = cost::simulate(run.classes);
  if (!run.simulation.error.empty())
    return llvm::createStringError(run.simulation.error);
  if (llvm::Error error =
          compare::compare(scheduled, run.classes, run.simulation, run.trace)
              .moveInto(run.comparison))
    return error;
  return run;
}

void TracedRun::addTo(Report &page) const {
  Facts facts;
  facts.add("run", describeRun(trace));
  facts.add("measured step",
            formatv("{0}, the {1} of {2} from {3} to {4}",
                    formatSeconds(comparison.step.measured),
                    comparison.isPeriodic ? "mean" : "median", comparison.steps,
                    formatSeconds(comparison.fastest),
                    formatSeconds(comparison.slowest)),
            Origin::measured);
  facts.add("simulated step",
            formatv("{0}; accuracy {1:F1} %",
                    formatSeconds(comparison.step.predicted),
                    100 * comparison.step.accuracy()),
            Origin::simulated);
  if (!comparison.advice.empty())
    facts.add("advice", comparison.advice);
  page.sections.push_back({"Timeline",
                           "",
                           {facts, comparedTimeline(classes, simulation, trace,
                                                    comparison.typicalStep)}});
  page.sections.push_back(
      {"Layers and collectives", "", {tableOf(comparison)}});
}

} // namespace partita::sweep
