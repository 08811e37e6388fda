//===- assumptions.h - Checks of what a graph relies on ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_ASSUMPTIONS_H
#define PARTITA_ASSUMPTIONS_H

#include "partita/kernels.h"

namespace partita {

/// Notes the first of `count` samples that break an entry of
/// Program::assumptions. Each is its place in the batch, -1 for the batch as a
/// whole, or -2 if the assumption holds. `y` gets a copy of them.
class NoteViolation : public Kernel {
public:
  NoteViolation(Device &device, std::int64_t count, std::int64_t assumption);
  /// `note` is Rank::violationNote, or null.
  void operator()(Stream &stream, const std::int64_t *samples, std::int64_t *y,
                  unsigned long long *note, std::int64_t step) const;

private:
  std::int64_t count, assumption;
};

} // namespace partita

#endif // PARTITA_ASSUMPTIONS_H
