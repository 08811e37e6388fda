//===- MachineReader.h - Reading one machine from YAML ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINEREADER_H
#define PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINEREADER_H

#include "passes/Analysis/Calibration/Calibration.h"

namespace partita::cost {

using CalibrationLoader =
    llvm::function_ref<llvm::Expected<Calibration>(const std::string &path)>;

/// Reads one YAML document in UTF-8, which begins at `firstLine` of the file
/// `name`. An error is "NAME:LINE:COLUMN: what is wrong, what was expected".
llvm::Expected<Machine> readMachine(llvm::StringRef text, llvm::StringRef name,
                                    size_t firstLine = 1,
                                    CalibrationLoader load = loadCalibration);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_CALIBRATION_MACHINEREADER_H
