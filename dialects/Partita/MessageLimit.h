//===- MessageLimit.h - Keeps lists of errors short -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_PARTITA_MESSAGELIMIT_H
#define PARTITA_DIALECTS_PARTITA_MESSAGELIMIT_H

#include "mlir/IR/Diagnostics.h"

namespace partita {

/// Counts the messages of a list that can be as long as the input, such as one
/// error for each rule or layer. Only the first few are shown.
class MessageLimit {
public:
  static constexpr int64_t kMostShown = 20;

  /// Counts a message, and returns true if it is to be shown. Callers compose
  /// its text only then, since a search for similar names is slow.
  bool admit() { return ++count <= kMostShown; }

  /// Reports how many messages were not shown, if any.
  void reportRest(mlir::Location loc,
                  mlir::DiagnosticSeverity severity =
                      mlir::DiagnosticSeverity::Error) const {
    if (count <= kMostShown)
      return;
    int64_t rest = count - kMostShown;
    loc.getContext()->getDiagEngine().emit(loc, severity)
        << rest << " more "
        << (severity == mlir::DiagnosticSeverity::Error ? "error" : "warning")
        << (rest == 1 ? " is" : "s are") << " not shown";
  }

private:
  int64_t count = 0;
};

} // namespace partita

#endif // PARTITA_DIALECTS_PARTITA_MESSAGELIMIT_H
