//===- Datasets.h - What partita train does for a Dataset in Python -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RUN_DATASETS_H
#define PARTITA_TOOLS_LAUNCHER_RUN_DATASETS_H

#include "tools/launcher/Hosts/Connection.h"

namespace partita::launch {

/// Throws `Error` if the file of a Dataset is missing. Otherwise this sets the
/// variables by which ranks find this Python and this working directory.
void prepareDatasets(const Flags &flags);

/// Gives another host the file of each Dataset, and has it make the first
/// sample. Throws an `Error` that names the host if it lacks something for
/// that. A pickle may hold samples and secrets, so the copies end with `host`.
void tryDatasets(Connection &host, const Flags &flags);

/// Removes the copies that a killed launcher has left.
void removeDatasets(Connection &host);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_RUN_DATASETS_H
