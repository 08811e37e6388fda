//===- NoteViolation.cpp - Notes a broken assumption ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "../../text/Violation.h"
#include "KernelState.h"
#include "partita/assumptions.h"

using namespace partita;

NoteViolation::NoteViolation(Device &, std::int64_t count,
                             std::int64_t assumption)
    : Kernel(std::make_unique<State>()), count(count), assumption(assumption) {}

void NoteViolation::operator()(Stream &stream, const std::int64_t *samples,
                               std::int64_t *y, unsigned long long *note,
                               std::int64_t step) const {
  unsigned long long first = Violation{step, assumption}.encode();
  stream.run("note_violation", [this, samples, y, note, first] {
    for (std::int64_t i = 0; i < count; ++i) {
      y[i] = samples[i];
      if (note && samples[i] != Violation::kNobody)
        *note = std::min(*note, first + samples[i]);
    }
  });
}
