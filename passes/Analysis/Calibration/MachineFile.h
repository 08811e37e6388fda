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

/// Reads the bytes of a file with machines that lines of `---` separate; none
/// on failure. One without a name gets the file's and a number.
std::vector<Machine> readMachines(llvm::StringRef bytes, llvm::StringRef name,
                                  std::string &error,
                                  CalibrationLoader load = loadCalibration);
std::vector<Machine> loadMachines(llvm::StringRef path, std::string &error);

/// Replaces the machine of a module, and embeds the texts of its calibrations.
void setMachine(mlir::ModuleOp module, const Machine &machine);

/// The machine of a module, with its curves, if it has one. `error` says what
/// is wrong with a calibration; "" where nothing is.
std::optional<Machine> machineOf(mlir::ModuleOp module, std::string &error);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINEFILE_H
