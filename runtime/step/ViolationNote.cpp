//===- ViolationNote.cpp - Where kernels note broken assumptions ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "step/ViolationNote.h"

using namespace partita;

ViolationNote::ViolationNote(const Entries &entries, Rank &rank) : rank(rank) {
  bool assumes = false;
  for (std::size_t entry = 0; entry < entries.size(); ++entry)
    assumes |= !entries[entry].assumptions.empty();
  if (!assumes)
    return;
  note.emplace(rank.device, sizeof(Violation::kNoNote));
  rank.violationNote = reinterpret_cast<unsigned long long *>(note->data());
  reset();
}

void ViolationNote::reset() {
  if (note)
    rank.device.copyIn(note->data(), &Violation::kNoNote, note->size());
}

unsigned long long ViolationNote::read() const {
  unsigned long long word = Violation::kNoNote;
  if (note)
    rank.device.copyOut(&word, rank.violationNote, sizeof(word));
  return word;
}

std::string partita::describeViolation(const Program &program,
                                       const Violation &violation,
                                       const std::string &culprit,
                                       const std::string &when) {
  return "the model assumes " + program.assumptions.at(violation.assumption) +
         ", but " + culprit + " breaks this " + when +
         "; make the data agree with the example of the export, or let the "
         "model choose with torch.where or a mask";
}
