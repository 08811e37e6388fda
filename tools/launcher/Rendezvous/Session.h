//===- Session.h - A command that runs in another copy ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The command's side of a session listens on a free port, and has the leader
// pass that on with a new secret. The copy then connects once for each
// standard stream and once for the exit code, and the port closes again.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_SESSION_H
#define PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_SESSION_H

#include "tools/launcher/Sockets/Peer.h"

namespace partita::copies {

/// These lie in the directory of the leader. The last begins the name of a file
/// for each host and each copy, which has the leader's address as seen from
/// there.
constexpr char kLoginCommand[] = "rsh", kLeaderSocket[] = "leader",
               kRoute[] = "to-";

/// Runs a shell command in the copy `target`, as ssh would on a host, and
/// returns its exit code.
int requestSession(const std::string &directory, const std::string &target,
                   const std::string &command);

/// Serves a session in a new child process. The message is the leader's.
void serveSession(const std::string &leader, const net::Message &request);

} // namespace partita::copies

#endif // PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_SESSION_H
