//===- Rescue.h - What sites save when another is lost ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each surviving site writes its replicas and an index to its own disk,
// wherever it stands. The launcher merges the indices into one beside the
// checkpoints, and the next job goes on from that. No tensor crosses a slow
// link for it.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_RESCUE_H
#define PARTITA_RUNTIME_CHECKPOINT_RESCUE_H

#include "checkpoint/Index.h"

namespace partita {

/// The first is in --site-dir, and the second in the working directory of a
/// site and in --checkpoint.
constexpr char kRescueFolder[] = "rescue", kRescueFile[] = "rescue.json";

/// The run goes on at the step of the first site.
CheckpointIndex mergeRescues(const std::vector<CheckpointIndex> &ofSites);

/// Returns the rescue in a directory of checkpoints, if it is intact and later
/// than `step`.
std::optional<CheckpointIndex> findRescue(const std::string &checkpoints,
                                          std::int64_t step);

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_RESCUE_H
