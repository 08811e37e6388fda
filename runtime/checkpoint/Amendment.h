//===- Amendment.h - What a caller changes in a paused run ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A callback may change tensors of the run. These go into the checkpoint at
// which it has paused, so that any plan, and any later resume, finds them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_AMENDMENT_H
#define PARTITA_RUNTIME_CHECKPOINT_AMENDMENT_H

#include <string>

namespace partita {

/// The files of an amended checkpoint have this entry in their metadata. Its
/// program may train more than before, and the new moments then begin at 0.
inline constexpr char kAmendedNote[] = "amended";

/// Replaces tensors of the newest checkpoint in `checkpoints` by those of the
/// same files in `amendment`, whose parameters note their step. Does nothing if
/// that is done already or the run has gone on. Throws `Error`.
void amendCheckpoint(const std::string &checkpoints,
                     const std::string &amendment);

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_AMENDMENT_H
