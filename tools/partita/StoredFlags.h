//===- StoredFlags.h - The flags beside stored IR ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Compiling stored IR continues the compilation that wrote it. The IR's request
// (passes/Phases/StoredRequest.h) acts as a config file: a flag on the command
// line replaces it. Once the last phase that reads a flag is done, another
// value can have no effect, and is refused.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_STOREDFLAGS_H
#define PARTITA_TOOLS_PARTITA_STOREDFLAGS_H

#include "ModelCommand.h"

namespace partita::driver {

/// Gives a parsed command the flags that it lacks from the IR in `path`.
/// Returns false after errors.
bool adoptRequest(ModelCommand &command, const std::string &path);

/// Sets `partita.version`, and adds the command's flags to `partita.request`.
void recordRequest(const ModelCommand &command, mlir::ModuleOp module);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_STOREDFLAGS_H
