//===- CompilerBug.h - Errors that users should report ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_COMPILERBUG_H
#define PARTITA_DIALECTS_DIST_INTERFACES_COMPILERBUG_H

#include "mlir/IR/Diagnostics.h"
#include "mlir/IR/Operation.h"

namespace partita::dist {

/// This tags the location of an error in which the compiler has caught a fault
/// of its own. The location prints as the one that it wraps.
struct CompilerBug {};

inline mlir::InFlightDiagnostic emitCompilerBug(mlir::Location loc) {
  return mlir::emitError(mlir::OpaqueLoc::get<CompilerBug *>(nullptr, loc));
}

/// Begins the error for an operation that breaks the contract of a phase.
inline mlir::InFlightDiagnostic emitContractError(mlir::Operation *op,
                                                  llvm::StringRef phase) {
  mlir::InFlightDiagnostic error = emitCompilerBug(op->getLoc());
  error << "contract of the " << phase << " phase: ";
  if (op->getContext()->shouldPrintOpOnDiagnostic())
    error.attachNote(op->getLoc())
        .append("see current operation: ")
        .appendOp(*op, mlir::OpPrintingFlags().printGenericOpForm());
  return error;
}

inline bool isCompilerBug(const mlir::Diagnostic &diagnostic) {
  auto tagged = mlir::dyn_cast<mlir::OpaqueLoc>(diagnostic.getLocation());
  return tagged &&
         tagged.getUnderlyingTypeID() == mlir::TypeID::get<CompilerBug *>();
}

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_COMPILERBUG_H
