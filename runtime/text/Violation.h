//===- Violation.h - The note of a broken assumption ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A rank keeps one word in the memory of its device, which holds the least of
// all notes: that of the earliest step, and there of the first assumption.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TEXT_VIOLATION_H
#define PARTITA_RUNTIME_TEXT_VIOLATION_H

#include <cstdint>

namespace partita {

struct Violation {
  /// These stand for a place in the batch.
  static constexpr std::int64_t kWholeBatch = -1, kNobody = -2;
  static constexpr std::uint64_t kMostAssumptions = 1 << 11,
                                 kMostPlaces = 1 << 24;
  static constexpr unsigned long long kNoNote = ~0ULL;

  std::int64_t step = 0, assumption = 0, place = 0;

  /// The place is added last, so that kernels can add their own. An evaluation
  /// has negative steps, which are noted as 0.
  unsigned long long encode() const {
    return ((step < 0 ? 0 : step) * kMostAssumptions + assumption) *
               kMostPlaces +
           (place - kWholeBatch);
  }

  static Violation decode(unsigned long long note) {
    return {std::int64_t(note / kMostPlaces / kMostAssumptions),
            std::int64_t(note / kMostPlaces % kMostAssumptions),
            std::int64_t(note % kMostPlaces) + kWholeBatch};
  }
};

} // namespace partita

#endif // PARTITA_RUNTIME_TEXT_VIOLATION_H
