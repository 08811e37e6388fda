//===- MachineWriter.h - Writing machine files ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINEWRITER_H
#define PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINEWRITER_H

#include "dialects/Dist/Machine/Machine.h"

namespace llvm {
class raw_ostream;
} // namespace llvm

namespace partita::cost {

/// Writes the YAML that `readMachine` reads, with figures of six digits.
/// Figures that presets or calibrations supply are left to them.
void printMachine(const Machine &machine, llvm::raw_ostream &os);

/// Returns the `memory` of a machine file for a GPU with so many free bytes.
double memoryOfGpu(double free);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINEWRITER_H
