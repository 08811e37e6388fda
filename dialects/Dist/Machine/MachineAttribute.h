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

#ifndef PARTITA_DIALECTS_DIST_MACHINE_MACHINEATTRIBUTE_H
#define PARTITA_DIALECTS_DIST_MACHINE_MACHINEATTRIBUTE_H

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/Dist/Machine/Machine.h"
#include "mlir/IR/BuiltinOps.h"

namespace partita::cost {

/// The figures. Names of calibrations stand in it, not what they measured.
dist::MachineAttr machineAttr(mlir::MLIRContext *context,
                              const Machine &machine);

/// The machine of a module, if it has one, without measured times.
std::optional<Machine> figuresOf(mlir::ModuleOp module);

/// The ranks of a planned module, servers included.
int64_t ranksOf(mlir::ModuleOp module);

/// Reports an error unless the machine has a device for every rank.
mlir::LogicalResult verifyRanks(mlir::MLIRContext *context,
                                const Machine &machine, int64_t ranks);

} // namespace partita::cost

#endif // PARTITA_DIALECTS_DIST_MACHINE_MACHINEATTRIBUTE_H
