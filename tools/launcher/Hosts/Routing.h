//===- Routing.h - Which hosts may connect, and by which address -*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Open MPI and NCCL neither encrypt nor authenticate. So they connect two hosts
// only if the user trusts the network, or if WireGuard joins the hosts. For
// that, the address of each must be on a WireGuard device, and its route to the
// other must leave by that device. A route alone would prove nothing, since a
// VPN provider's tunnel ends halfway.
//
// All this is found through the logins, without opening a port.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_HOSTS_ROUTING_H
#define PARTITA_TOOLS_LAUNCHER_HOSTS_ROUTING_H

#include "tools/launcher/Hosts/Network.h"
#include "tools/launcher/Sockets/Routes.h"

namespace partita::launch {

/// Returns the error for hosts that may not connect, with the ways out.
std::string askingForConsent(const std::string &hosts, bool areCopies);

class Routing {
public:
  /// Asks each host for its routes, and sets where it listens. Throws `Error`.
  Routing(llvm::ArrayRef<Member *> hosts, const RemoteOptions &options);

  /// The others connect to this address of a host, which may be a router's.
  const std::string &addressOf(size_t host) const { return addresses[host]; }

  /// Returns why no packet can pass between two hosts, or "".
  std::string obstacleBetween(size_t a, size_t b) const;
  /// Returns why Open MPI and NCCL may not connect them, or "".
  std::string objectionTo(size_t a, size_t b) const;
  /// Returns the objection to the first pair that has one, or "".
  std::string firstObjection() const;
  bool allowsAnyPair() const;

  const std::vector<Member *> hosts;

private:
  void findAddresses();
  void askForRoutes(size_t from);
  bool isInTunnel(size_t from, size_t to) const;

  const RemoteOptions &options;
  Words addresses;
  struct Way {
    std::optional<net::Route> route;
    /// Without a route, this says why.
    std::string failure = {};
  };
  /// The first index is that of the sender.
  std::vector<std::vector<Way>> ways;
  /// These are the hosts' routes to their own addresses.
  std::vector<net::Route> own;
};

/// Returns true if a variable here names the interfaces for a framework of Open
/// MPI: "btl" for the ranks, or "oob" for mpirun and its daemons.
bool namesNetworkOfMpi(llvm::StringRef framework);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_HOSTS_ROUTING_H
