//===- MissingEntries.h - Short batches that need an entry ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_JOB_MISSINGENTRIES_H
#define PARTITA_RUNTIME_TRAIN_JOB_MISSINGENTRIES_H

#include "train/job/Job.h"

namespace partita {

/// Throws `AgreedError` if the opened job would have to fill up a short batch
/// with copies that change its results. Under --ask-for-entries that is a
/// pause, and the finding "entries" has a line such as "train 5 length=64" for
/// each.
void requireEntries(Job &job);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_JOB_MISSINGENTRIES_H
