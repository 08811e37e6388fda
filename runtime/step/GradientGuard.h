//===- GradientGuard.h - Which gradient was not finite ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Owns and reads the note that update kernels take; see partita/guard.h.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_GRADIENTGUARD_H
#define PARTITA_RUNTIME_STEP_GRADIENTGUARD_H

#include "partita/program.h"

namespace partita {

/// A gradient that was not finite, or whose update would have overflowed.
struct BadGradient {
  /// The step that computed it.
  std::int64_t step = 0;
  /// The name of its parameter.
  std::string tensor;
};

/// Must outlive the work on the rank's streams.
class GradientGuard {
public:
  GradientGuard(const Program &program, Rank &rank);

  /// The earliest that this rank's updates have met so far; within a step, that
  /// of the first bucket. Waits for no stream. Only the ranks that update a bad
  /// element know of it, and other elements may have been updated.
  std::optional<BadGradient> first() const;
  /// The same for a copy of Rank::badGradientNote.
  std::optional<BadGradient> decode(unsigned long long word) const;

  /// Forgets it. The streams must be idle.
  void reset();

private:
  std::string parameterAt(std::int64_t offset) const;

  const Program &program;
  Rank &rank;
  Memory note;
};

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_GRADIENTGUARD_H
