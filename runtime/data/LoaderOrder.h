//===- LoaderOrder.h - The shapes of a DataLoader ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_DATA_LOADERORDER_H
#define PARTITA_RUNTIME_DATA_LOADERORDER_H

#include "data/Samples.h"

namespace partita {

/// Returns the order of a DataLoader whose workers choose an entry for each
/// batch. Unless it `repeats`, nothing is ordered beyond the first epoch.
std::shared_ptr<BatchOrder> makeLoaderOrder(const DataSet &data, bool repeats);

} // namespace partita

#endif // PARTITA_RUNTIME_DATA_LOADERORDER_H
