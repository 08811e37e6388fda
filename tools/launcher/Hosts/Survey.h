//===- Survey.h - Hosts and their network without a run ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_HOSTS_SURVEY_H
#define PARTITA_TOOLS_LAUNCHER_HOSTS_SURVEY_H

#include "tools/launcher/Hosts/DetectedMachine.h"
#include "tools/launcher/Run/Training.h"
#include "llvm/Support/Error.h"

namespace partita::launch {

struct Survey {
  /// A machine file, with the hosts' facts as comments.
  std::string machineFile;
  std::vector<std::string> notes;
  /// True if the devices of the file are GPUs.
  bool hasGpus = false;
  int64_t devices = 0;
  std::vector<DetectedHost> hosts;
};

/// Describes `hosts`, or this host if there are none. A host without a number
/// of slots has a device for each GPU, or else one for all its cores. Without
/// `forGpus`, the devices are GPUs if all hosts have some. With `needsNccl`, it
/// gets only the GPUs that NCCL can use.
llvm::Expected<Survey> surveyHosts(const HostList &hosts, RemoteOptions remote,
                                   std::optional<bool> forGpus,
                                   Reach reach = Reach::direct,
                                   bool needsNccl = false);

/// Only asks `hosts`, or this host if there are none, for their facts. With
/// `needsAll`, the list ends at the first that has no GPU.
llvm::Expected<std::vector<DetectedHost>>
askForGpus(const HostList &hosts, const RemoteOptions &remote, bool needsAll);

/// Only asks `hosts` for their routes. Returns why Open MPI may not connect all
/// of them, or without `needsAll` any two, or else "".
llvm::Expected<std::string> objectionToNetwork(const HostList &hosts,
                                               const RemoteOptions &remote,
                                               bool needsAll);

/// A program that measures all hosts at once, such as that of `partita
/// profile`.
struct Measurement {
  /// Returns the path of the program for a --cpu-arch, or "" after a message.
  std::function<std::string(const std::string &cpuArch)> build;
  /// The program also gets -o with a file, which rank 0 writes or extends.
  std::vector<std::string> arguments;
  /// The file is copied from and to this path.
  std::string output;
  bool forGpus = false;
};

/// Ships the program, runs it with a rank for each device as `surveyHosts`
/// counts them, and returns its exit code.
llvm::Expected<int> measureHosts(HostList hosts, RemoteOptions remote,
                                 const Measurement &measurement);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_HOSTS_SURVEY_H
