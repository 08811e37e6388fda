//===- Network.h - Routes and links between hosts ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_HOSTS_NETWORK_H
#define PARTITA_TOOLS_LAUNCHER_HOSTS_NETWORK_H

#include "tools/launcher/Hosts/Connection.h"
#include "tools/launcher/Hosts/HostFacts.h"
#include <map>

namespace partita::launch {

class Routing;

/// This says what a run needs between its hosts.
enum class Reach : uint8_t {
  /// All connect to each other.
  direct,
  /// Those that can and may do so are a site.
  sites,
  /// Each is a site, so nothing but ssh is tried.
  ssh,
  /// No job will run, so all links are tried, and Open MPI is not.
  survey
};

/// A host that has been logged in to.
struct Member {
  std::unique_ptr<Connection> connection;
  HostFacts facts;
  /// It listens for the other hosts on this interface and address. With "",
  /// the user has chosen the network, or the host connects to none.
  std::string interface = {}, address = {};
  /// If set, that is a tunnel, and the job may use nothing else.
  bool staysInTunnel = false;
  /// It has been given this many of the dependencies, which only grow.
  size_t providedFiles = 0;
};

/// Returns true if these are more than one machine.
bool spansHosts(llvm::ArrayRef<Member *> hosts);

struct Network {
  /// The key has the names of two hosts in ascending order. The value is the
  /// cost of the slower direction between them.
  std::map<std::pair<std::string, std::string>, cost::AlphaBeta> links;
  /// If the links could not be tried, this says why.
  std::string obstacle = {};
  /// Each host has the index of the first of its site. Hosts of a site reach
  /// each other.
  std::vector<size_t> sites = {};
  /// This names two hosts and a port that do not connect, if there are any.
  std::string separation = {};
  /// This tells the user how to get a faster relay, or is "".
  std::string advice = {};
};

struct ProbeOptions {
  /// If set, the links are also timed, one after the other.
  bool measures = false;
  /// If set, the probe tries high ports, such as the kernel gives to mpirun,
  /// and not the low ones on which ranks listen.
  bool takesAnyPort = false;
  /// Unless this is set, hosts that Open MPI may not connect stay apart.
  bool triesAll = false;
};

/// Connects every host to every other as Open MPI will, but through TLS.
Network probeNetwork(const Routing &routing, const ProbeOptions &options);

/// Returns the path of the program that `probeNetwork` runs on the hosts.
std::string probeProgram();

/// Gives hosts of different `groups` the cost of the way through this host.
/// Returns true if that is clearly slower than a link that was known.
bool priceRelay(llvm::ArrayRef<Member *> hosts, llvm::ArrayRef<size_t> groups,
                Network &network);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_HOSTS_NETWORK_H
