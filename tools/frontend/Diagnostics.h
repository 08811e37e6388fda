//===- Diagnostics.h - diagnostics for users --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_FRONTEND_DIAGNOSTICS_H
#define PARTITA_TOOLS_FRONTEND_DIAGNOSTICS_H

#include "mlir/IR/Diagnostics.h"

namespace partita::frontend {

/// Prints every diagnostic of a context while it lives, to stderr or where it
/// is told to; remarks only where they are asked for.
class DiagnosticPrinter : public mlir::ScopedDiagnosticHandler {
public:
  explicit DiagnosticPrinter(mlir::MLIRContext *context,
                             bool showRemarks = false,
                             llvm::raw_ostream &os = llvm::errs());
};

/// Collects the diagnostics of a context while it lives.
class CapturedDiagnostics {
public:
  explicit CapturedDiagnostics(mlir::MLIRContext *context)
      : os(printed), printer(context, /*showRemarks=*/false, os) {}

  /// As they would have been printed.
  const std::string &text() const { return printed; }
  /// On one line and without prefixes, for a table; never empty.
  std::string reason() const;

private:
  std::string printed;
  llvm::raw_string_ostream os;
  DiagnosticPrinter printer;
};

} // namespace partita::frontend

#endif // PARTITA_TOOLS_FRONTEND_DIAGNOSTICS_H
