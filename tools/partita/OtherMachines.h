//===- OtherMachines.h - What another machine would change ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Questions like "what if the links had twice the bandwidth": a plan is made
// anew for the machine with that change and set beside the one that was found.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_OTHERMACHINES_H
#define PARTITA_TOOLS_PARTITA_OTHERMACHINES_H

#include "PlanSearch.h"
#include "StepSimulator.h"
#include "tools/lib/Report/Report.h"

namespace partita::driver {

/// One figure of a machine, so many times as large: "bandwidth=x2".
struct MachineChange {
  std::string text, key;
  double factor = 1;
};

/// Parses KEY=xFACTOR and adds it to `changes`; "" or what was expected.
std::string parseChange(llvm::StringRef text,
                        std::vector<MachineChange> &changes);

/// What a change leads to.
struct ChangedStep {
  MachineChange change;
  /// Not empty where no plan fits: why.
  std::string reason;
  /// Simulated, with the better of both plans, and with the plan that was found
  /// for the machine as it is; that is nothing where it has no place there.
  double seconds = 0;
  std::optional<double> unchangedSeconds;
  std::string grid;
  /// "LAYER: BEFORE -> AFTER", of layers whose split or method differs.
  std::vector<std::string> differences;
};

/// Plays the step of a plan that was found, on this machine.
StepResult playFound(StepSimulator &simulator, const ModelOptions &options,
                     const FoundPlan &found, const cost::Machine &machine,
                     StepDetails *details = nullptr);

/// Answers the questions, in their order. `trained` is a module that has been
/// through the phase train, and `simulator` one for the same model.
std::vector<ChangedStep> askOthers(const ModelOptions &options,
                                   mlir::ModuleOp trained,
                                   StepSimulator &simulator,
                                   const FoundPlan &found,
                                   llvm::ArrayRef<MachineChange> changes);

/// Each line begins with `mark`.
void printOthers(llvm::raw_ostream &os, const FoundPlan &found,
                 llvm::ArrayRef<ChangedStep> others, llvm::StringRef mark);

/// The answers as bars, and as curves where one figure has several factors.
report::Section otherMachinesSection(const FoundPlan &found,
                                     llvm::ArrayRef<ChangedStep> others);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_OTHERMACHINES_H
