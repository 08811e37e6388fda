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

/// Opens the data of `request` for the entries that can take it, whatever
/// program the request names. Throws `Error`.
DataSet openForEntries(const Entries &entries, const DataRequest &request,
                       const std::shared_ptr<const SampleServer> &server);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_ENTRYDATA_H
