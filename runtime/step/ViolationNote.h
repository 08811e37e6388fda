//===- ViolationNote.h - Where kernels note broken assumptions --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_VIOLATIONNOTE_H
#define PARTITA_RUNTIME_STEP_VIOLATIONNOTE_H

#include "base/Entries.h"
#include "text/Violation.h"

namespace partita {

/// Owns Rank::violationNote, and must outlive the work on the rank's streams.
class ViolationNote {
public:
  ViolationNote(const Entries &entries, Rank &rank);

  /// Returns the note as far as it is known, without waiting for a stream.
  unsigned long long read() const;

  /// Forgets it. The streams must be idle.
  void reset();

private:
  Rank &rank;
  std::optional<Memory> note;
};

/// Returns the error message. `culprit` names the sample or the batch, and
/// `when` is such as "at step 3".
std::string describeViolation(const Program &program,
                              const Violation &violation,
                              const std::string &culprit,
                              const std::string &when);

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_VIOLATIONNOTE_H
