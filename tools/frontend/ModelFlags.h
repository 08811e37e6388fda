//===- ModelFlags.h - The options about a model -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_FRONTEND_MODELFLAGS_H
#define PARTITA_TOOLS_FRONTEND_MODELFLAGS_H

#include "runtime/text/CommandLine.h"
#include "tools/frontend/Model.h"

namespace partita::frontend {

/// Has the sizes of each --dim that gives several.
using DimLists = std::map<std::string, std::vector<int64_t>>;

/// Declares the options of the importer and of all phases but --target. The
/// files of --machine are read at once, into `machines`.
void bindModelOptions(CommandLine &line, ModelOptions &options,
                      std::vector<cost::Machine> &machines, DimLists &lists);

} // namespace partita::frontend

#endif // PARTITA_TOOLS_FRONTEND_MODELFLAGS_H
