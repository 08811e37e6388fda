//===- Cluster.h - The hosts of a job, lost ones too ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_HOSTS_CLUSTER_H
#define PARTITA_TOOLS_LAUNCHER_HOSTS_CLUSTER_H

#include "tools/launcher/Hosts/Dependencies.h"
#include "tools/launcher/Jobs/MpiJob.h"
#include <set>

namespace partita::launch {

/// Logs in to a host, or throws an `Error` that says how to mend the login.
std::unique_ptr<Connection> connectTo(const std::string &host,
                                      const RemoteOptions &options,
                                      const RunDirectory &run,
                                      const std::function<void()> &meanwhile);

class Cluster {
public:
  /// Logs in to all hosts, ships Open MPI, and tries it and the network.
  /// `meanwhile` is called during every wait. Other hosts than this one first
  /// try the Datasets among `flags`. Throws an `Error` that names the host at
  /// fault.
  Cluster(HostList hosts, const RemoteOptions &options, const RunDirectory &run,
          bool asksGpus, bool measuresLinks, std::function<void()> meanwhile,
          Flags flags = {}, Reach reach = Reach::direct);

  /// The hosts that are not lost, in the order of --hosts.
  HostList remaining() const;
  Member &memberOf(const HostSlots &host) { return members[host.node]; }
  Connection &connectionTo(const HostSlots &host) {
    return *memberOf(host).connection;
  }
  std::vector<Connection *> connectionsTo(const HostList &some) {
    std::vector<Connection *> all;
    for (const HostSlots &host : some)
      all.push_back(&connectionTo(host));
    return all;
  }
  const Network &network() const { return probed; }
  bool areOneSite(const HostList &some) const;
  /// Prices the links between `jobs` as relayed, and returns true if that makes
  /// one clearly slower.
  bool relayBetween(llvm::ArrayRef<HostList> jobs);

  /// Runs a script in each slot. The script is given by its path from the
  /// working directory, and `variablesOf` by "NAME=VALUE".
  std::unique_ptr<MpiJob>
  start(const HostList &placement, const std::string &script,
        const ProcessOptions &how = {},
        const std::function<Words(const HostSlots &)> &variablesOf = nullptr);
  /// Ships the libraries of `program` if the host lacks them, and writes the
  /// script "start", which runs the program's copy in the working directory.
  void prepareStart(const HostSlots &host, const std::string &program,
                    const Words &arguments);
  /// Returns the best --cpu-arch that all hosts run.
  std::string cpuArch() const;

  /// Sets aside the hosts that no longer work, and returns a warning for each.
  Words dropLostHosts();
  /// Sets aside one host, and returns the warning.
  std::string drop(const HostSlots &host, const std::string &reason);
  bool isLost(const HostSlots &host) const {
    return absences[host.node].isLost;
  }
  bool hasReturned(const HostSlots &host) const {
    return absences[host.node].hasReturned;
  }
  /// Takes back a lost host if it works again, which may take long to find out.
  bool tryToReturn(const HostSlots &host);
  /// Returns a lost host that works again, and counts it as remaining. A call
  /// returns at once unless such a host has answered a login.
  std::optional<std::string> takeBackLostHost();

  /// Removes the working directories, and returns a warning for each that
  /// stays.
  Words cleanUp();

  /// Throws an `Error` if a host that returns lacks what the run needs.
  std::function<void(Connection &)> checkFitness = [](Connection &) {};
  /// If no host answers, this one may be offline. With this, none is lost then.
  bool waitsOutOutages = false;

private:
  struct Absence {
    bool isLost = false;
    /// The wait doubles with every loss or failed return, so that a host that
    /// comes and goes cannot keep the job restarting.
    double waitSeconds = 2;
    std::chrono::steady_clock::time_point since;
    std::unique_ptr<Process> login;
    /// The user has been told of this reason against a return.
    std::string obstacle = {};
    bool hasReturned = false;
  };

  Network probe(llvm::ArrayRef<Member *> some, bool measures,
                Reach needed) const;
  Member logIn(const HostSlots &host);
  void provide(Member &member);
  /// Throws an `Error` unless one job can span both, which may be the same.
  void tryMpi(const HostSlots &head, const HostSlots &host);
  bool areConnected(const HostSlots &head, const HostSlots &host);
  /// Returns the remaining hosts of a site, of which the first would run
  /// mpirun.
  HostList headFirst(size_t site);
  std::set<size_t> sites() const {
    return {probed.sites.begin(), probed.sites.end()};
  }
  void waitOutOutage();

  HostList hosts;
  const RemoteOptions &options;
  const RunDirectory &run;
  bool asksGpus;
  std::function<void()> meanwhile;
  Flags flags;
  /// These two are in the order of `hosts`.
  std::vector<Member> members;
  std::vector<Absence> absences;
  HostFacts launcher;
  OpenMpi mpi;
  /// These are looked up when the first other host needs them.
  std::optional<Dependencies> dependencies;
  Network probed;
};

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_HOSTS_CLUSTER_H
