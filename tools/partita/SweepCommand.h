//===- SweepCommand.h - Commands that compare machines ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_SWEEPCOMMAND_H
#define PARTITA_TOOLS_PARTITA_SWEEPCOMMAND_H

#include "ModelCommand.h"
#include "tools/reports/Sweeps/Sweep.h"

namespace partita::driver {

/// Plans a model for each of several machines or values of --sweep, and ranks
/// the steps in one table.
struct SweepCommand : ModelCommand {
  using ModelCommand::ModelCommand;

  bool isSweep() const {
    return !queries.dimensions.empty() || machines.size() > 1;
  }
  /// Makes the points of `queries`. Returns a usage error, or "".
  std::string enumeratePoints();
  /// Simulates the points and prints their table. It also writes the files
  /// `csvFile` and `htmlFile`, unless they are "". Returns an exit code.
  int runSweep(sweep::StepSimulator &simulator, const report::Printer &out,
               const std::string &csvFile, const std::string &htmlFile);

  sweep::Sweep queries;
};

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_SWEEPCOMMAND_H
