//===- MachineAttribute.h - Machines to and from the IR ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A module carries the machine that it is planned for as `dist.machine`, so
// that every phase and every later tool can ask it without the machine file and
// its calibrations.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_ANALYSIS_COST_MACHINEATTRIBUTE_H
#define PARTITA_PASSES_ANALYSIS_COST_MACHINEATTRIBUTE_H

#include "dialects/Dist/IR/DistDialect.h"
#include "mlir/IR/BuiltinOps.h"
#include "passes/Analysis/Cost/Machine.h"

namespace partita::cost {

/// The figures. Names of calibrations stand in it, not what they measured.
dist::MachineAttr machineAttr(mlir::MLIRContext *context,
                              const Machine &machine);

/// Puts the machine on the module, in the place of another one, with the texts
/// of its calibrations.
void setMachine(mlir::ModuleOp module, const Machine &machine);

/// The machine of a module, with its curves, if it has one. `error` says what
/// is wrong with a calibration; "" where nothing is.
std::optional<Machine> machineOf(mlir::ModuleOp module, std::string &error);

} // namespace partita::cost

#endif // PARTITA_PASSES_ANALYSIS_COST_MACHINEATTRIBUTE_H
