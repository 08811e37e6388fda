//===- Rendezvous.h - How copies find each other ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A scheduler such as Slurm or torchrun starts several copies of one command.
// Copy 0 is the leader, and the others, its followers, connect to it over TCP.
//
// The leader listens on a port that is derived from the job's identity, since
// torchrun or a process group holds MASTER_PORT. The TLS handshake proves to
// each side that the other has the JobKey. The leader runs nothing that it is
// sent.
//
// Most schedulers set the same variables in every attempt of a job, so a copy
// that is left from the last attempt may still be waiting. Of two copies with
// one number, the one that started later therefore replaces the other. To give
// it time to connect, the leader waits after each follower's arrival. The wait
// is the difference between that follower's start time and the leader's own,
// and at most 10 s. Say that an old copy 1 has waited for a minute when a new
// copy 0 starts. The old copy joins at once, the new copy 1 replaces it two
// seconds later, and the job begins after two more.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_RENDEZVOUS_H
#define PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_RENDEZVOUS_H

#include "tools/launcher/Rendezvous/Allotment.h"
#include "tools/launcher/Rendezvous/Copies.h"
#include <map>

namespace partita::copies {

struct Follower {
  Peer peer;
  std::string host;
  /// The follower's address as the follower itself sees it. This tells apart
  /// copies behind one NAT.
  std::string innerAddress;
  /// The cores and GPUs that the scheduler has given to this copy.
  Allotment allotment;
  /// When the copy started and when it connected, on the leader's clock.
  std::chrono::steady_clock::time_point started, arrived;
  /// This says why the copy cannot take part, or is "".
  std::string objection;
};

/// These are the followers by their ranks.
using Followers = std::map<int, Follower>;

/// Returns a phrase such as "copy 3 on node7".
std::string describeCopy(int rank, const std::string &host);

/// Listens until all followers have joined. Throws an `Error` that names the
/// copy at fault, or `Interrupted`. `joined` then has the followers that the
/// caller must tell of the failure.
void awaitFollowers(const Request &request, Followers &joined);

/// Returns the connection to the leader. Throws `Error` or `Interrupted`.
Peer findLeader(const Request &request);

} // namespace partita::copies

#endif // PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_RENDEZVOUS_H
