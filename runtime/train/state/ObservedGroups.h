//===- ObservedGroups.h - How the trainer makes groups ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_STATE_OBSERVEDGROUPS_H
#define PARTITA_RUNTIME_TRAIN_STATE_OBSERVEDGROUPS_H

#include "step/RankParts.h"
#include "trace/CallCheck.h"
#include "trace/RankLog.h"

namespace partita {

/// Returns a Rank::Parts::connect that tells the log, and whose groups may
/// cross sites. `checks` may be null.
decltype(Rank::Parts::connect) observedGroups(RankLog &log, CallCheck *checks);

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_STATE_OBSERVEDGROUPS_H
