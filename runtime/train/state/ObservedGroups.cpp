//===- ObservedGroups.cpp - How the trainer makes groups ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/state/ObservedGroups.h"

#include "comm/relay/SiteSums.h"

using namespace partita;

decltype(Rank::Parts::connect) partita::observedGroups(RankLog &log,
                                                       CallCheck *checks) {
  return [&log, checks](Rank::Parts &parts,
                        const std::vector<int> &members) -> Communicator & {
    log.connectsTo(members);
    RankLog::Doing doing(log, Activity::connecting);
    // All ranks make their groups in the same way.
    auto *sites = dynamic_cast<Sites *>(&parts.world);
    std::int64_t crosses = sites && !sites->areHere(members);
    if (sites)
      sites->maximum(&crosses, 1);
    Communicator &made = parts.adopt(
        crosses ? std::make_unique<SiteSums>(parts.world.communicator(members))
                : parts.backend.makeCommunicator(parts.world, members,
                                                 parts.device, parts.failure),
        members);
    if (checks)
      checks->addGroup(made, parts.world.communicator(members));
    return made;
  };
}
