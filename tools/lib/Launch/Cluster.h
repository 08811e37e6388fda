//===- Cluster.h - The hosts of a job, lost ones too ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LIB_LAUNCH_CLUSTER_H
#define PARTITA_TOOLS_LIB_LAUNCH_CLUSTER_H

#include "tools/lib/Launch/Dependencies.h"
#include "tools/lib/Launch/Network.h"

namespace partita::launch {

class Cluster {
public:
  /// Logs in to all hosts, ships Open MPI, and tries it and the network.
  /// `meanwhile` is called during every wait. Other hosts than this one first
  /// try the Datasets among `flags`. Throws an `Error` that names the host at
  /// fault.
  Cluster(HostList hosts, const RemoteOptions &options, const RunDirectory &run,
          bool asksGpus, bool measuresLinks, std::function<void()> meanwhile,
          Flags flags = {});

  /// The hosts that are not lost, in the order of --hosts.
  HostList remaining() const;
  Member &memberOf(const HostSlots &host) { return members[host.node]; }
  Connection &connectionTo(const HostSlots &host) {
    return *memberOf(host).connection;
  }
  const Network &network() const { return probed; }

  /// Returns the command that runs a script in each slot. The script is given
  /// by its path from the working directory, and `variablesOf` by "NAME=VALUE".
  Words
  mpirun(const HostList &placement, const std::string &script,
         const std::function<Words(const HostSlots &)> &variablesOf = nullptr);
  /// Ships the libraries of `program` if the host lacks them, and writes the
  /// script "start", which runs the program's copy in the working directory.
  void prepareStart(const HostSlots &host, const std::string &program,
                    const Words &arguments);
  /// Returns the best --cpu-arch that all hosts run.
  std::string cpuArch() const;

  /// Sets aside the hosts that no longer work, and returns a warning for each.
  Words dropLostHosts();
  /// Returns a lost host that works again, and counts it as remaining. A call
  /// returns at once unless such a host has answered a login.
  std::optional<std::string> takeBackLostHost();

  /// Removes the working directories, and returns a warning for each that
  /// stays.
  Words cleanUp();

private:
  struct Absence {
    bool isLost = false;
    /// The wait doubles with every loss or failed return, so that a host that
    /// comes and goes cannot keep the job restarting.
    double waitSeconds = 2;
    std::chrono::steady_clock::time_point since;
    std::unique_ptr<Process> login;
  };

  Network probe(llvm::ArrayRef<Member *> some, bool measures) const;
  Member logIn(const HostSlots &host);
  void provide(Member &member);
  /// Returns shell commands that choose the network of a rank, unless the user
  /// has done so.
  std::string chooseInterfaces(const HostSlots &host);
  void writeLoginScript(const HostList &placement, bool namesInterfaces);
  void tryMpi(const HostSlots &host);
  bool tryToReturn(const HostSlots &host);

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

#endif // PARTITA_TOOLS_LIB_LAUNCH_CLUSTER_H
