//===- Confinement.h - Keeps Open MPI and NCCL on one address ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each function returns words that go in front of a command.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_JOBS_CONFINEMENT_H
#define PARTITA_TOOLS_LAUNCHER_JOBS_CONFINEMENT_H

#include "tools/launcher/Jobs/Process.h"

namespace partita::launch {

struct Member;

/// Other hosts have a copy of this library in their working directory.
constexpr char kBindLibrary[] = "partita-bind.so";

/// The ranks of a job on several hosts get this variable.
constexpr char kSpansHosts[] = "PARTITA_SPANS_HOSTS=1";

/// For the mpirun of a job on one host, whose ranks then listen on loopback
/// too. `host` is null for this one.
Words confiningToLoopback(const Member *host);

/// For mpirun or a daemon, on a host with an `interface`.
Words confiningDaemon(const Member &host);

/// For a rank. Unless it stays in a tunnel, the user's settings of Open MPI and
/// NCCL win.
Words confiningRank(const Member &host);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_JOBS_CONFINEMENT_H
