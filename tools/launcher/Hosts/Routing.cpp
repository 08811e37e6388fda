//===- Routing.cpp - Which hosts may connect, and by which address --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/Routing.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"

namespace partita::launch {

using llvm::StringRef;

std::string askingForConsent(const std::string &hosts, bool areCopies) {
  return llvm::formatv(
      "{0} may not connect without --trust-network, since Open MPI and NCCL "
      "neither encrypt nor authenticate; whoever reaches that network could "
      "read the weights, or break into the job. Choose one:\n"
      "  - If you trust all who reach it, give --trust-network, or set {1}=1.\n"
      "  - Join the hosts with WireGuard (wireguard-go counts if you can enter "
      "/var/run/wireguard), and {2}",
      hosts, kTrustVariable,
      areCopies
          ? "set MASTER_ADDR to the first one's address in the tunnel; with "
            "torchrun's c10d rendezvous, give each its own in --local-addr.\n"
            "  - If all copies are on one host, set MASTER_ADDR=localhost."
          : "name their addresses in the tunnel in --hosts.\n"
            "  - Train with --sync diloco, which needs only ssh if each host "
            "holds whole replicas.");
}

bool namesNetworkOfMpi(StringRef framework) {
  std::string stem = "OMPI_MCA_" + framework.str() + "_tcp_if_";
  return std::getenv((stem + "include").c_str()) ||
         std::getenv((stem + "exclude").c_str());
}

Routing::Routing(llvm::ArrayRef<Member *> given, const RemoteOptions &options)
    : hosts(given), options(options), ways(given.size()), own(given.size()) {
  findAddresses();
  for (size_t from = 0; from < hosts.size(); ++from) {
    askForRoutes(from);
    // Behind NAT, a host's address is not its own, and may have no route.
    for (const Way &way : ways[from])
      own[from] = way.route.value_or(own[from]);
    own[from] = ways[from][from].route.value_or(own[from]);
    hosts[from]->interface = own[from].interface;
    hosts[from]->address = own[from].source;
    hosts[from]->staysInTunnel = !options.trustsNetwork;
  }
}

void Routing::findAddresses() {
  Words sources;
  for (Member *host : hosts) {
    std::string &address =
        addresses.emplace_back(launch::addressOf(host->connection->name));
    if (host->connection->isLocal)
      continue;
    // A name that only ssh knows has no address here.
    if (address.empty())
      address = host->facts.loginAddress;
    if (std::optional<net::Route> route = net::routeTo(address))
      sources.push_back(route->source);
  }
  // This host's name may stand for loopback, or for another network.
  for (auto [host, address] : llvm::zip(hosts, addresses))
    if (host->connection->isLocal && !sources.empty() &&
        !llvm::is_contained(sources, address))
      address = sources.front();
}

void Routing::askForRoutes(size_t from) {
  Connection &host = *hosts[from]->connection;
  const std::string program = shellQuote(helperPath("partita-route")),
                    list =
                        llvm::join(llvm::map_range(addresses, shellQuote), " ");
  // The program comes through the login, since the host may have no rsync yet.
  Words lines = host.isLocal
                    ? host.askLines(program + " " + list)
                    : host.askLines("cat >partita-route && chmod +x "
                                    "partita-route && ./partita-route " +
                                        list,
                                    "cat " + program);
  if (lines.size() != hosts.size())
    throw Error("programs do not run in " + host.directory + " on host " +
                host.name + "; give another --remote-dir");
  for (StringRef line : lines) {
    auto [kind, rest] = line.split(' ');
    auto [interface, source] = rest.split(' ');
    if (kind == "error")
      ways[from].push_back({std::nullopt, rest.str()});
    else
      ways[from].push_back(
          {net::Route{source.str(), interface.str(), kind == "tunnel"}});
  }
}

std::string Routing::obstacleBetween(size_t a, size_t b) const {
  for (size_t each : {a, b})
    if (addresses[each].empty())
      return "host " + hosts[each]->connection->name +
             " has no IPv4 address here; give its address in --hosts";
  for (auto [from, to] : {std::pair(a, b), std::pair(b, a)})
    if (const Way &way = ways[from][to]; !way.route)
      return llvm::formatv(
          "host {0} has no route to host {1} ({2}): {3}; a job on several "
          "hosts needs more than ssh or a jump host between them. Join them "
          "with WireGuard, or train on one host",
          hosts[from]->connection->name, hosts[to]->connection->name,
          addresses[to], way.failure);
  return "";
}

bool Routing::isInTunnel(size_t from, size_t to) const {
  const std::optional<net::Route> &route = ways[from][to].route;
  return own[from].source == addresses[from] && route && route->isTunnel &&
         route->interface == own[from].interface;
}

std::string Routing::objectionTo(size_t a, size_t b) const {
  const Connection &one = *hosts[a]->connection, &other = *hosts[b]->connection;
  if (options.trustsNetwork || (one.isLocal && other.isLocal))
    return "";
  const std::string both = "hosts " + one.name + " and " + other.name;
  if (!isInTunnel(a, b) || !isInTunnel(b, a))
    return askingForConsent(both, options.areCopies);
  if (namesNetworkOfMpi("btl") || namesNetworkOfMpi("oob") ||
      hosts[a]->facts.configuresMpi || hosts[b]->facts.configuresMpi)
    return "WireGuard joins " + both +
           ", but Open MPI has been told which network to use; remove its "
           "settings *_tcp_if_include and *_tcp_if_exclude, or give "
           "--trust-network";
  return "";
}

std::string Routing::firstObjection() const {
  for (size_t a = 0; a < hosts.size(); ++a)
    for (size_t b = a + 1; b < hosts.size(); ++b)
      if (std::string objection = objectionTo(a, b); !objection.empty())
        return objection;
  return "";
}

bool Routing::allowsAnyPair() const {
  for (size_t a = 0; a < hosts.size(); ++a)
    for (size_t b = a + 1; b < hosts.size(); ++b)
      if (objectionTo(a, b).empty())
        return true;
  return false;
}

} // namespace partita::launch
