//===- Network.cpp - Routes and links between hosts -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/Network.h"
#include "runtime/io/File.h"
#include "tools/launcher/Hosts/Routing.h"
#include "tools/launcher/Hosts/SocketFolder.h"
#include "tools/launcher/Hosts/Uplinks.h"
#include "tools/launcher/Sockets/Tls.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <set>

namespace partita::launch {

using llvm::StringRef;

namespace {

/// This file in a host's working directory has the secret of the servers.
constexpr char kSecretFile[] = "probe-secret";

bool isLauncher(const Member *host) { return host->connection->isLocal; }

/// The answer of partita-probe.
struct Reply {
  explicit Reply(StringRef line) : text(line.trim()) {}

  bool failed() const {
    return text.empty() || StringRef(text).starts_with("error");
  }
  std::string reason() const { return StringRef(text).split(' ').second.str(); }
  std::string word(size_t index) const {
    llvm::SmallVector<StringRef> words;
    llvm::SplitString(text, words);
    return index < words.size() ? words[index].str() : "";
  }
  double number(size_t index) const {
    return std::strtod(word(index).c_str(), nullptr);
  }

  std::string text;
};

class Probe {
public:
  Probe(const Routing &routing, const ProbeOptions &options)
      : routing(routing), hosts(routing.hosts), options(options) {}

  ~Probe() {
    for (const auto &[host, server] : servers)
      try {
        hosts[host]->connection->run(std::string("rm -f ") + kSecretFile +
                                     "; kill -9 " + shellQuote(server.word(1)));
      } catch (...) { // NOLINT(bugprone-empty-catch)
        // The server ends by itself.
      }
  }

  Network run() {
    std::set<size_t> connectable = separateHosts();
    // In a command, the secret would be visible to other users.
    const SocketFolder privateFolder;
    const std::string secret = joinPath(privateFolder.path(), kSecretFile);
    writeFile(secret, net::randomSecret(), /*syncs=*/false);
    for (size_t host : connectable)
      startServer(host, secret);
    for (size_t from : connectable)
      visitOthers(from);
    for (size_t host = 0; host < hosts.size(); ++host)
      network.sites.push_back(siteOf(host));
    return network;
  }

private:
  void explain(const std::string &cause) {
    if (network.separation.empty())
      network.separation = cause;
  }

  /// Returns the first site with which `host` connects both ways, or its own.
  size_t siteOf(size_t host) const {
    for (size_t site : network.sites)
      if (llvm::none_of(llvm::seq(host), [&](size_t other) {
            return network.sites[other] == site && apart.count({other, host});
          }))
        return site;
    return host;
  }

  /// Sets apart the pairs that need not be tried, and returns the hosts of the
  /// others.
  std::set<size_t> separateHosts() {
    std::set<size_t> connectable;
    for (size_t a = 0; a < hosts.size(); ++a)
      for (size_t b = a + 1; b < hosts.size(); ++b) {
        std::string cause = routing.obstacleBetween(a, b);
        if (cause.empty() && !options.triesAll)
          cause = routing.objectionTo(a, b);
        if (cause.empty()) {
          connectable.insert({a, b});
        } else {
          apart.insert({a, b});
          explain(cause);
        }
      }
    return connectable;
  }

  /// Containers at different sites may have one address, so each server has a
  /// name, and by that a key of its own.
  static std::string commandOn(const Connection &host, const char *verb,
                               size_t server) {
    return llvm::formatv("{0} {1} {2} {3}",
                         host.isLocal ? shellQuote(probeProgram())
                                      : std::string("sh ") + kRunner +
                                            " ./partita-probe",
                         verb, kSecretFile, server);
  }

  void startServer(size_t index, const std::string &secret) {
    Connection &host = *hosts[index]->connection;
    // Open MPI listens on the first free port from this one on.
    const char *first = options.takesAnyPort
                            ? "49152"
                            : std::getenv("OMPI_MCA_btl_tcp_port_min_v4");
    size_t seconds = 60 + 5 * hosts.size() * hosts.size();
    Words lines = host.askLines(
        llvm::formatv("umask 077; cat >{0}; {1} {2} {3} {4}", kSecretFile,
                      commandOn(host, "serve", index),
                      shellQuote(hosts[index]->address),
                      shellQuote(first ? first : "1024"), seconds),
        "cat " + shellQuote(secret));
    Reply reply(lines.empty() ? "" : lines.back());
    if (reply.failed())
      throw Error("host " + host.name + " cannot listen on a TCP port: " +
                  (reply.text.empty() ? "partita-probe does not start there"
                                      : reply.reason()));
    servers.emplace(index, reply);
  }

  void visitOthers(size_t from) {
    // More links of a host than these are taken to be like the usual one.
    constexpr size_t kMostMeasured = 7;
    Connection &host = *hosts[from]->connection;
    std::string script = "true";
    std::vector<size_t> visited;
    for (size_t step = 1; step < hosts.size(); ++step) {
      size_t to = (from + step) % hosts.size();
      if (apart.count(std::minmax(from, to)))
        continue;
      visited.push_back(to);
      bool measures = options.measures && step <= kMostMeasured;
      script += llvm::formatv(
          "; {0} {1} {2}", commandOn(host, measures ? "measure" : "reach", to),
          shellQuote(routing.addressOf(to)),
          shellQuote(servers.at(to).word(0)));
    }
    Words lines = host.askLines(script);
    lines.resize(visited.size());
    for (auto [to, line] : llvm::zip(visited, lines)) {
      const std::string &peer = hosts[to]->connection->name;
      Reply reply(line);
      if (reply.failed()) {
        apart.insert(std::minmax(from, to));
        explain(llvm::formatv(
            "host {0} cannot connect to TCP port {1} of host {2} ({3}): {4}; a "
            "job on several hosts needs more than ssh between them. Let the "
            "firewall of {2} accept TCP ports 1024 to 65535 from the other "
            "hosts, join them with WireGuard, or train on one host",
            host.name, servers.at(to).word(0), peer, routing.addressOf(to),
            reply.reason()));
        continue;
      }
      if (reply.number(1) <= 0)
        continue;
      cost::AlphaBeta &link = network.links[std::minmax(host.name, peer)];
      link = {std::max(link.alpha, reply.number(0)),
              std::max(link.beta, 1 / reply.number(1))};
    }
  }

  const Routing &routing;
  llvm::ArrayRef<Member *> hosts;
  const ProbeOptions options;
  /// The keys are indices of `hosts`.
  std::map<size_t, Reply> servers;
  /// These pairs of hosts do not connect.
  std::set<std::pair<size_t, size_t>> apart;
  Network network;
};

} // namespace

bool spansHosts(llvm::ArrayRef<Member *> hosts) {
  return !llvm::all_equal(hosts) && !llvm::all_of(hosts, isLauncher);
}

std::string probeProgram() {
  std::string probe = helperPath("partita-probe");
  if (!fileExists(probe))
    throw Error("'" + probe + "' is missing; install Partita again");
  return probe;
}

Network probeNetwork(const Routing &routing, const ProbeOptions &options) {
  return Probe(routing, options).run();
}

bool priceRelay(llvm::ArrayRef<Member *> hosts, llvm::ArrayRef<size_t> groups,
                Network &network) {
  constexpr double kClearly = 1.3;
  auto all = llvm::map_to_vector(
      hosts, [](Member *each) { return each->connection.get(); });
  std::vector<cost::AlphaBeta> uplinks = timeUplinks(all);
  bool isSlower = false;
  for (size_t a = 0; a < all.size(); ++a)
    for (size_t b = 0; b < a; ++b) {
      if (groups[a] == groups[b] || (all[a]->isLocal && all[b]->isLocal))
        continue;
      cost::AlphaBeta &link =
          network.links[std::minmax(all[a]->name, all[b]->name)];
      cost::AlphaBeta before =
          std::exchange(link, {uplinks[a].alpha + uplinks[b].alpha,
                               std::max(uplinks[a].beta, uplinks[b].beta)});
      isSlower |= link.beta > kClearly * before.beta;
    }
  // A host that is faster by itself shares a narrow link with the others: this
  // host's.
  size_t slowest =
      llvm::max_element(uplinks,
                        [](auto a, auto b) { return a.beta < b.beta; }) -
      uplinks.begin();
  constexpr double kGigabit = 8 / 1e9;
  if (llvm::none_of(hosts, isLauncher) && uplinks[slowest].beta > kGigabit &&
      kClearly * timeUplinks(all[slowest]).front().beta < uplinks[slowest].beta)
    network.advice =
        llvm::formatv("all traffic between the sites crosses the link of this "
                      "host, which leaves {0} {1:F0} Mbit/s; start partita "
                      "train at the site with the best link to mix more often",
                      all[slowest]->name, 8e-6 / uplinks[slowest].beta);
  return isSlower;
}

} // namespace partita::launch
