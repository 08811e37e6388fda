//===- StatePrinter.h - The tables for weights and checkpoints --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_CODEGEN_PROGRAM_STATEPRINTER_H
#define PARTITA_CODEGEN_PROGRAM_STATEPRINTER_H

#include "codegen/Program/TablePrinter.h"

namespace partita::codegen {

/// Prints the host variables, and the names and shapes under which weights
/// files hold each variable.
void printStateDict(SetupCalls &calls, mlir::ModuleOp module,
                    llvm::ArrayRef<ProgramVariable> variables);

/// Prints Program::settings: those that the import and the train phase have
/// recorded, and the parts of the plan that change the mathematics.
void printSettings(llvm::raw_ostream &os, const Schedule &schedule);

/// Prints what the runtime has to know to drive the updates.
void printUpdateFacts(SetupCalls &calls, mlir::ModuleOp module);

} // namespace partita::codegen

#endif // PARTITA_CODEGEN_PROGRAM_STATEPRINTER_H
