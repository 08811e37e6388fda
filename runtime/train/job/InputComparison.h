//===- InputComparison.h - Whether hosts have the same files ----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
// Each rank reads its part of a global batch, and of the start weights, from
// its own host. Copies that differ would train something else without a sign.
// All ranks call these functions, which throw an `AgreedError` that names the
// hosts and the files.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_JOB_INPUTCOMPARISON_H
#define PARTITA_RUNTIME_TRAIN_JOB_INPUTCOMPARISON_H

#include "data/Samples.h"
#include "partita/backend.h"
#include "step/StartValues.h"

namespace partita {

/// Compares the names and shapes of all files of `data`, and about `budget`
/// bytes of each input.
void compareDataFiles(World &world, const DataSet &data, std::int64_t budget);

/// Compares about `budget` bytes of the start weights, some of each tensor,
/// between the ranks that have opened that tensor.
void compareStartValues(World &world, const Program &program,
                        const StartValues &values, std::int64_t budget);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_JOB_INPUTCOMPARISON_H
