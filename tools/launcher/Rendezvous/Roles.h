//===- Roles.h - What copies do once they have met --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// These are the messages between the leader and a follower:
//
//   begin ALLOTMENT      to all followers, once the job is complete. Only the
//                        first copy of a host gets an allotment, and starts the
//                        ranks there
//   session PORT SECRET  to a follower; see Session.h
//   end CODE ERROR       to all followers
//   stop                 from a follower that has got a signal
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_ROLES_H
#define PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_ROLES_H

#include "tools/launcher/Rendezvous/Rendezvous.h"

namespace partita::copies {

/// This file in the leader's directory has the name and the Allotment of each
/// host, beginning with its own.
constexpr char kHostsFile[] = "hosts";

/// Both throw `Error`, or `Interrupted` while the copies meet.
Outcome lead(const Request &request, Work &work);
Outcome follow(const Request &request);

} // namespace partita::copies

#endif // PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_ROLES_H
