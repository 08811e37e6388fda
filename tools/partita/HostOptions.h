//===- HostOptions.h - How commands reach other hosts -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_PARTITA_HOSTOPTIONS_H
#define PARTITA_TOOLS_PARTITA_HOSTOPTIONS_H

#include "Command.h"
#include "tools/launcher/Run/Training.h"

namespace partita::driver {

/// Adds --hosts with this help, and the options for logging in.
void addHostOptions(CommandLine &line, const std::string &help,
                    launch::HostList &hosts, launch::RemoteOptions &remote);

/// Adds only --trust-network, which is one of those.
void addTrustOption(CommandLine &line, launch::RemoteOptions &remote);

} // namespace partita::driver

#endif // PARTITA_TOOLS_PARTITA_HOSTOPTIONS_H
