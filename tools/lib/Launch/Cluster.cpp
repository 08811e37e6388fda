//===- Cluster.cpp - The hosts of a job, lost ones too --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/lib/Launch/Cluster.h"
#include "runtime/base/Clock.h"
#include "runtime/io/File.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/Program.h"

namespace partita::launch {

static void requireProgram(const std::string &name,
                           const std::string &package) {
  if (!llvm::sys::findProgramByName(name))
    throw Error("--hosts needs " + name + "; install it (Debian: " + package +
                ")");
}

/// Returns "4.1" for "4.1.4". Open MPI's daemons work together within a series.
static llvm::StringRef seriesOf(llvm::StringRef version) {
  return version.take_front(version.find('.', version.find('.') + 1));
}

Cluster::Cluster(HostList given, const RemoteOptions &options,
                 const RunDirectory &run, bool asksGpus, bool measuresLinks,
                 std::function<void()> meanwhile)
    : hosts(std::move(given)), options(options), run(run), asksGpus(asksGpus),
      meanwhile(std::move(meanwhile)), absences(hosts.size()),
      launcher(HostFacts::ofThisHost(/*asksGpus=*/false)) {
  for (const HostSlots &host : hosts)
    members.push_back(logIn(host));
  probed =
      probe(llvm::to_vector(llvm::make_pointer_range(members)), measuresLinks);
  for (const HostSlots &host : hosts)
    tryMpi(host);
}

Network Cluster::probe(llvm::ArrayRef<Member *> some, bool measures) const {
  try {
    return probeNetwork(some, measures);
  } catch (const HostLost &) {
    throw;
  } catch (const Error &error) {
    // Whoever has chosen a network for Open MPI may have closed that of the
    // hosts' names on purpose.
    if (!launcher.configuresMpi &&
        !std::getenv("OMPI_MCA_btl_tcp_if_include") &&
        !std::getenv("OMPI_MCA_btl_tcp_if_exclude"))
      throw;
    for (Member *member : some)
      member->interfaces.clear();
    return {{}, {}, error.what()};
  }
}

Member Cluster::logIn(const HostSlots &host) {
  Member member;
  try {
    member.connection =
        std::make_unique<Connection>(host.name, options, run, meanwhile);
  } catch (const Error &error) {
    throw Error(error.what() + ("; '" + options.ssh) + " " + host.name +
                " true' must work without a password, or leave the host out of "
                "--hosts");
  }
  Connection &connection = *member.connection;
  HostFacts &facts = member.facts =
      HostFacts::parse(connection.askLines(HostFacts::script(asksGpus)));
  if (connection.isLocal)
    return member;
  requireProgram("rsync", "rsync");
  if (connection.ask("command -v rsync || true").empty())
    throw Error("host " + host.name + " has no rsync; install it there");
  auto familyOf = [](const HostFacts &of) {
    return of.cpu.substr(0, of.cpu.find(' '));
  };
  if (familyOf(facts) != familyOf(launcher))
    throw Error("host " + host.name + " is " + familyOf(facts) + ", expected " +
                familyOf(launcher) +
                " like this host, which compiles the program");
  if (!facts.openMpi.empty() && !launcher.openMpi.empty() &&
      seriesOf(facts.openMpi) != seriesOf(launcher.openMpi))
    throw Error("host " + host.name + " has Open MPI " + facts.openMpi +
                ", expected " + launcher.openMpi +
                " like this host; install the same version on both");
  // The program and its source need this much, before any data or weights.
  constexpr double kLeastBytes = 64e6;
  connection.requireRoom(kLeastBytes, "the program");
  return member;
}

HostList Cluster::remaining() const {
  HostList list = hosts;
  llvm::erase_if(
      list, [&](const HostSlots &host) { return absences[host.node].isLost; });
  return list;
}

Words Cluster::mpirun(
    const HostList &placement, const std::string &script,
    const std::function<Words(const HostSlots &)> &variablesOf) {
  requireProgram("mpirun", "openmpi-bin");
  // Without tree spawn, only this host needs to log in to others.
  Words command = {"mpirun", "--allow-run-as-root", "--oversubscribe",
                   "--bind-to", "none"};
  auto set = [&](const char *name, const std::string &value) {
    command.insert(command.end(), {"--mca", name, value});
  };
  if (llvm::any_of(placement, [&](const HostSlots &host) {
        return !connectionTo(host).isLocal;
      }))
    set("plm_rsh_agent", options.ssh);
  set("plm_rsh_no_tree_spawn", "1");
  set("orte_keep_fqdn_hostnames", "1");
  // One list serves all daemons, and each ignores the names that it lacks.
  std::set<std::string> interfaces = probed.ownInterfaces;
  bool isChosen = launcher.configuresMpi ||
                  std::getenv("OMPI_MCA_oob_tcp_if_include") ||
                  std::getenv("OMPI_MCA_oob_tcp_if_exclude");
  for (const HostSlots &host : placement) {
    const Member &member = memberOf(host);
    interfaces.insert(member.interfaces.begin(), member.interfaces.end());
    isChosen |= member.facts.configuresMpi || member.interfaces.empty();
  }
  if (!isChosen)
    set("oob_tcp_if_include", llvm::join(interfaces, ","));
  for (const HostSlots &host : placement) {
    command.insert(command.end(), {"-np", std::to_string(host.slots), "--host",
                                   printHosts({host}), "--wdir", "/"});
    if (Words variables = variablesOf ? variablesOf(host) : Words();
        !variables.empty()) {
      command.emplace_back("/usr/bin/env");
      llvm::append_range(command, variables);
    }
    command.insert(
        command.end(),
        {"/bin/sh", joinPath(connectionTo(host).directory, script), ":"});
  }
  command.pop_back();
  return command;
}

std::string Cluster::chooseInterfaces(const HostSlots &host) {
  const Member &member = memberOf(host);
  std::string names = llvm::join(member.interfaces, ","), script;
  if (!names.empty() && !member.facts.configuresMpi)
    script +=
        "[ -n \"$OMPI_MCA_btl_tcp_if_include$OMPI_MCA_btl_tcp_if_exclude\" ] "
        "|| export OMPI_MCA_btl_tcp_if_include=" +
        shellQuote(names) + "\n";
  // Without the equals sign, NCCL takes the names as prefixes.
  if (!names.empty() && !member.facts.configuresNccl)
    script += "[ -n \"$NCCL_SOCKET_IFNAME\" ] || export NCCL_SOCKET_IFNAME=" +
              shellQuote("=" + names) + "\n";
  return script;
}

/// MPI may use another network than ssh, or be missing on the host.
void Cluster::tryMpi(const HostSlots &host) {
  if (connectionTo(host).isLocal)
    return;
  HostSlots one = host;
  one.slots = 1;
  Process trial(mpirun({one}, "/dev/null"), {/*captures=*/true});
  if (trial.waitAtMost(options.timeout, meanwhile) != kSuccess)
    throw Error("mpirun cannot start a process on host " + host.name +
                "; it needs Open MPI, and this host must accept its TCP "
                "connections on ports 1024 to 65535" +
                (trial.output.empty() ? "" : ":\n") + trial.output);
}

Words Cluster::dropLostHosts() {
  Words warnings;
  for (const HostSlots &host : remaining())
    try {
      connectionTo(host).killRanks();
      tryMpi(host);
    } catch (const Error &error) {
      warnings.push_back("going on without " + host.name + ": " + error.what());
      Absence &absence = absences[host.node];
      absence = {true, 2 * absence.waitSeconds,
                 std::chrono::steady_clock::now(), nullptr};
    }
  return warnings;
}

bool Cluster::tryToReturn(const HostSlots &host) {
  try {
    Member member = logIn(host);
    member.connection->killRanks();
    std::vector<Member *> all = {&member};
    for (const HostSlots &other : remaining())
      all.push_back(&memberOf(other));
    probe(all, /*measures=*/false);
    memberOf(host) = std::move(member);
    tryMpi(host);
    return true;
  } catch (const Error &) {
    return false;
  }
}

std::optional<std::string> Cluster::takeBackLostHost() {
  constexpr double kLongestWait = 600;
  for (auto [host, absence] : llvm::zip(hosts, absences)) {
    double waited = secondsSince(absence.since);
    if (!absence.isLost || waited < std::min(absence.waitSeconds, kLongestWait))
      continue;
    if (!absence.login)
      absence.login = std::make_unique<Process>(
          connectionTo(host).login("true"), ProcessOptions{/*captures=*/true});
    std::optional<int> code = absence.login->poll();
    if (!code && waited < absence.waitSeconds + options.timeout)
      continue;
    absence.login.reset();
    if (code == kSuccess && tryToReturn(host)) {
      absence.isLost = false;
      return host.name;
    }
    // A login is cheap, but the trials that follow it hold up the supervision.
    absence.waitSeconds *= code == kSuccess ? 2 : 1;
    absence.since = std::chrono::steady_clock::now();
  }
  return std::nullopt;
}

Words Cluster::cleanUp() {
  Words warnings;
  for (const HostSlots &host : remaining())
    try {
      connectionTo(host).run("rm -rf " +
                             shellQuote(connectionTo(host).directory));
    } catch (const Error &error) {
      warnings.emplace_back(error.what());
    }
  return warnings;
}

} // namespace partita::launch
