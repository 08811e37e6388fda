//===- EntryShapes.h - Entries that are shapes of their own -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_ENTRYSHAPES_H
#define PARTITA_RUNTIME_DATA_ENTRYSHAPES_H

#include "base/Entries.h"

namespace partita {

/// True for an entry that takes only the short last batch of another. It is no
/// shape of its own, so it has no folder, and a DataLoader cannot choose it.
bool takesOnlyRest(const Program &entry);
/// These are Entries::size and Entries::select without such entries.
std::size_t countShapes(const Entries &entries);
std::vector<std::size_t> selectShapes(const Entries &entries, bool forTraining);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_ENTRYSHAPES_H
