//===- EntryShapes.cpp - Entries that are shapes of their own -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "data/EntryShapes.h"

#include "io/Settings.h"
#include "io/ShortBatches.h"

using namespace partita;

bool partita::takesOnlyRest(const Program &entry) {
  return !settingOf(entry, kRestEntrySetting).empty();
}

std::size_t partita::countShapes(const Entries &entries) {
  std::size_t count = 0;
  for (std::size_t entry = 0; entry < entries.size(); ++entry)
    count += takesOnlyRest(entries[entry]) ? 0 : 1;
  return count;
}

std::vector<std::size_t> partita::selectShapes(const Entries &entries,
                                               bool forTraining) {
  std::vector<std::size_t> chosen;
  for (const std::size_t entry : entries.select(forTraining))
    if (entry == 0 || !takesOnlyRest(entries[entry]))
      chosen.push_back(entry);
  return chosen;
}
