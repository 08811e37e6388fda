//===- HiddenDiagnostics.h - Attempts that print nothing --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_PARTITA_HIDDENDIAGNOSTICS_H
#define PARTITA_DIALECTS_PARTITA_HIDDENDIAGNOSTICS_H

#include "mlir/IR/Diagnostics.h"

namespace partita {

/// While this exists, no diagnostic reaches the user. It serves an attempt
/// whose failure only tells the caller to do something else.
struct HideDiagnostics : mlir::ScopedDiagnosticHandler {
  explicit HideDiagnostics(mlir::MLIRContext *context)
      : ScopedDiagnosticHandler(context, [](mlir::Diagnostic &) {}) {}
};

/// While this exists, only errors reach the user. It serves work that repeats
/// what has given its warnings already.
struct HideWarnings : mlir::ScopedDiagnosticHandler {
  explicit HideWarnings(mlir::MLIRContext *context)
      : ScopedDiagnosticHandler(context, [](mlir::Diagnostic &each) {
          return mlir::failure(each.getSeverity() ==
                               mlir::DiagnosticSeverity::Error);
        }) {}
};

} // namespace partita

#endif // PARTITA_DIALECTS_PARTITA_HIDDENDIAGNOSTICS_H
