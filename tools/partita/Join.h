//===- Join.h - The copies of a command -------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_JOIN_H
#define PARTITA_TOOLS_PARTITA_JOIN_H

#include "Command.h"
#include "runtime/base/Launch.h"
#include "tools/launcher/Run/Training.h"

namespace partita::driver {

/// Returns how a scheduler has started this process, if it is one of several.
std::optional<Launch> findCopies();

/// Joins the copies of the command that `line` has read. Copy 0 then calls
/// `work` in a child process. Returns the exit code, which is that of all.
int runOnce(const Launch &launch, const Command &line,
            const launch::RemoteOptions &remote,
            const std::function<int()> &work);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_JOIN_H
