//===- EntryData.h - Data for several shapes --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A DataLoader forms its own batches. Files lie in a folder for each shape, and
// an epoch visits the batches of all folders in a random order.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_ENTRYDATA_H
#define PARTITA_RUNTIME_DATA_ENTRYDATA_H

#include "base/Entries.h"
#include "data/DataRequest.h"

namespace partita {

class SampleServer;

/// True for an entry that takes only the short last batch of another. It is no
/// shape of its own, so it has no folder, and a DataLoader cannot choose it.
bool takesOnlyRest(const Program &entry);
/// These are Entries::size and Entries::select without such entries.
std::size_t countShapes(const Entries &entries);
std::vector<std::size_t> selectShapes(const Entries &entries, bool forTraining);

/// Opens the data of `request` for the entries that can take it, whatever
/// program the request names. Throws `Error`.
DataSet openForEntries(const Entries &entries, const DataRequest &request,
                       const std::shared_ptr<const SampleServer> &server);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_ENTRYDATA_H
