//===- HostOptions.cpp - How commands reach other hosts -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "HostOptions.h"

namespace partita::driver {

void addTrustOption(CommandLine &line, launch::RemoteOptions &remote) {
  line.toggle("--trust-network",
              "let Open MPI and NCCL connect the hosts, unencrypted and open "
              "to all who reach that network; not needed over WireGuard "
              "(default: on if $PARTITA_TRUST_NETWORK is 1)",
              remote.trustsNetwork);
}

void addHostOptions(CommandLine &line, const std::string &help,
                    launch::HostList &hosts, launch::RemoteOptions &remote) {
  line.heading("Hosts", {"hosts", /*identifiesRun=*/false});
  line.option("--hosts", "HOST[:N],...", help,
              [&hosts](llvm::StringRef given) {
                return launch::parseHosts(given, hosts);
              })
      .commaSeparated()
      .common("use these hosts (default: this one)");
  addTrustOption(line, remote);
  line.text("--ssh", "COMMAND",
            "the ssh command for reaching hosts, for example 'ssh -p 2222 -l "
            "me' (default: $OMPI_MCA_plm_rsh_agent, else ssh)",
            remote.ssh);
  line.text("--remote-dir", "DIR",
            "the directory on each host for copied files (default: "
            "~/.cache/partita/runs)",
            remote.directory);
  line.number(
      "--host-timeout", "SECONDS",
      "give up on a host that is silent for this long, or on a process of srun "
      "or torchrun that has not joined in five times as long (default 60)",
      remote.timeout, 2);
}

} // namespace partita::driver
