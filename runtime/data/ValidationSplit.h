//===- ValidationSplit.h - Samples that are held out ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_VALIDATIONSPLIT_H
#define PARTITA_RUNTIME_DATA_VALIDATIONSPLIT_H

#include "data/DataRequest.h"
#include "data/Samples.h"

namespace partita {

/// Leaves `data` the samples that --validation-split gives to training, or to
/// evaluation. Throws `Error` if either would get none.
void splitOff(const DataRequest &request, DataSet &data);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_VALIDATIONSPLIT_H
