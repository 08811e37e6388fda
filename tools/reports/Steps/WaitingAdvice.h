//===- WaitingAdvice.h - The warning about devices that wait ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_REPORTS_STEPS_WAITINGADVICE_H
#define PARTITA_TOOLS_REPORTS_STEPS_WAITINGADVICE_H

#include "mlir/IR/BuiltinOps.h"
#include "passes/Analysis/Simulator/Simulator.h"

namespace partita::sweep {

/// Returns how long the devices wait, for what, and what to try; or "" if they
/// wait for half of the step at most. `module` is scheduled.
std::string describeWaiting(mlir::ModuleOp module, const cost::Machine &machine,
                            const std::vector<cost::SimClass> &classes,
                            const cost::Simulation &simulation);

/// Does the same after simulating the step.
std::string describeWaiting(mlir::ModuleOp module, const cost::Machine &machine,
                            double jitter);

/// Prints such a text as a warning, unless it is empty.
void warnOfWaiting(llvm::raw_ostream &os, llvm::StringRef text);

} // namespace partita::sweep

#endif // PARTITA_TOOLS_REPORTS_STEPS_WAITINGADVICE_H
