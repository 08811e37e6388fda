//===- StagingReader.h - Reads what offloading adds -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_CHECK_STAGINGREADER_H
#define PARTITA_TOOLS_CHECK_STAGINGREADER_H

#include "tools/check/Certificate.h"
#include "tools/check/Members.h"

namespace partita::check {

/// Reads the sizes of a class's host arena, if it has one.
void readHostArena(Members &members, RankClass &to);

/// Reads the stream of an action, the buffer of a copy, and where the device
/// has the buffers that live on the host.
void readStreamAndStaging(Members &members, const RankClass &of,
                          const Phase &phase, Action &action);

} // namespace partita::check

#endif // PARTITA_TOOLS_CHECK_STAGINGREADER_H
