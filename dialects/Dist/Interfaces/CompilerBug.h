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

/// An error in which the compiler has caught a fault of its own begins with
/// this argument. It prints nothing, and is recognised by its address. A tag in
/// the location, as for a refusal, would show in partita-opt's messages.
inline constexpr char kCompilerBug[] = "";

/// Begins the error for an operation that breaks the contract of a phase.
inline mlir::InFlightDiagnostic emitContractError(mlir::Operation *op,
                                                  llvm::StringRef phase) {
  return op->emitError() << kCompilerBug << "contract of the " << phase
                         << " phase: ";
}

inline bool isCompilerBug(const mlir::Diagnostic &diagnostic) {
  using Kind = mlir::DiagnosticArgument::DiagnosticArgumentKind;
  llvm::ArrayRef<mlir::DiagnosticArgument> arguments =
      diagnostic.getArguments();
  return !arguments.empty() && arguments.front().getKind() == Kind::String &&
         arguments.front().getAsString().data() == kCompilerBug;
}

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_COMPILERBUG_H
