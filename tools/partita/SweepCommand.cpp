//===- SweepCommand.cpp - Commands that compare machines ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "SweepCommand.h"

namespace partita::driver {

std::string SweepCommand::enumeratePoints() {
  if (isSweep() && !entries.requests.empty())
    return "a sweep compares steps of one shape; leave out the others";
  queries.machines = machines;
  queries.attention = attentionOfMachines;
  std::string error = queries.enumerate(options);
  return isSweep() ? error : queries.points.front().result.reason;
}

int SweepCommand::runSweep(sweep::StepSimulator &simulator,
                           const report::Printer &out,
                           const std::string &csvFile,
                           const std::string &htmlFile) {
  if (failed(queries.run(simulator)))
    return kFailure;
  if (out.isCsv())
    printCsv(llvm::outs(), queries);
  else
    printSweep(out, queries);
  if (!writeOutput("table", csvFile,
                   [&](auto &os) { printCsv(os, queries); }) ||
      !writeOutput(
          out.isCsv() ? "# report" : "report", htmlFile, [&](auto &os) {
            os << writeHtml(sweepReport(modelName(), queries, simulator));
          }))
    return kFailure;
  return queries.ranked.empty() ? fail("no point fits") : kSuccess;
}

} // namespace partita::driver
