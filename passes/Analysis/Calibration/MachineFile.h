//===- MachineFile.h - Machines with their calibrations ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Reads machines from a file (docs/reference/file-formats.md has the format) or
// a module, together with the calibrations that they name.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINEFILE_H
#define PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINEFILE_H

#include "dialects/Dist/Machine/MachineAttribute.h"
#include "passes/Analysis/Calibration/MachineReader.h"

namespace partita::cost {

/// Reads the bytes of a file with one or more machines, which lines of `---`
/// separate. One without a name gets the file's and a number.
llvm::Expected<std::vector<Machine>>
readMachines(llvm::StringRef bytes, llvm::StringRef name,
             CalibrationLoader load = loadCalibration);
llvm::Expected<std::vector<Machine>> loadMachines(llvm::StringRef path);

/// Replaces the machine of a module, and embeds the texts of its calibrations.
void setMachine(mlir::ModuleOp module, const Machine &machine);

/// Returns the machine of a module, with its curves, if it has one. Fails if a
/// calibration is damaged.
llvm::Expected<std::optional<Machine>> machineOf(mlir::ModuleOp module);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINEFILE_H
