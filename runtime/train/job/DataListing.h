//===- DataListing.h - Where a run's data lie -------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_JOB_DATALISTING_H
#define PARTITA_RUNTIME_TRAIN_JOB_DATALISTING_H

#include "data/EntryData.h"
#include "train/job/Options.h"

namespace partita {

/// Opens the folders of data as a job with these options would, and returns
/// their `DataPlaces` as a line of JSON. Throws `Error` as the job would.
///
///   {"files":["data/x.npy"],"folders":{"val/masks":[".npy"]},"trees":{}}
std::string listData(const Entries &entries, const Options &options);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_JOB_DATALISTING_H
