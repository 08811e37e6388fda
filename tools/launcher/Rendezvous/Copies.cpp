//===- Copies.cpp - Makes one job of the copies of a command --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "runtime/base/Signals.h"
#include "runtime/io/File.h"
#include "tools/launcher/Hosts/Routing.h"
#include "tools/launcher/Rendezvous/Roles.h"
#include "tools/launcher/Rendezvous/Session.h"
#include "tools/launcher/Sockets/Routes.h"
#include "llvm/Support/FormatVariadic.h"

namespace partita::copies {

Outcome takePart(const Request &request, Work &work) {
  SignalWatch watch;
  // Where it is ignored, children leave no exit code.
  std::signal(SIGCHLD, SIG_DFL);
  const Launch &launch = request.launch;
  if (launch.launcher == "mpirun")
    return {kUsage, "mpirun has started several copies of this command, which "
                    "starts its ranks itself; start it once, with --hosts"};
  if (!launch.fault.empty())
    return {kUsage, launch.obstacle()};
  if (launch.rank < 0 || launch.rank >= launch.size)
    return {kUsage, llvm::formatv("RANK: found {0}, expected a number from 0 "
                                  "and below the WORLD_SIZE of {1}",
                                  launch.rank, launch.size)};
  // With a tunnel, the run decides once it knows the routes between its hosts.
  if (!launch.isOnOneHost && !request.trustsNetwork && !net::hasWireGuard())
    return {
        kFailure,
        launch::askingForConsent("the nodes of this job", /*areCopies=*/true) +
            "\nNodes that share no home also need one secret in " +
            kJobKeyVariable + "."};
  try {
    return launch.rank == 0 ? lead(request, work) : follow(request);
  } catch (const launch::Interrupted &) {
    return {128 + SIGTERM};
  } catch (const std::exception &error) {
    return {kFailure, error.what()};
  }
}

/// Returns the ranks that a host may run, or 0 for a share of those asked for.
static int64_t slotsOf(const std::string &name, const Allotment &host,
                       const PipelineOptions &options) {
  if (options.machine)
    return 0;
  bool hasCopyForEachRank = host.copies > 1 && !launch::fixedWorkers(options);
  if (!options.forGpus || host.gpus == 0)
    return hasCopyForEachRank ? host.copies : 0;
  if (hasCopyForEachRank && host.copies > host.gpus)
    throw Error(llvm::formatv(
        "{0} has {1} copies, and its first sees {2} GPU{3}; start a copy for "
        "each node, or let each see all GPUs of the job on its node (Slurm: "
        "--gpus-per-node in place of --gpus-per-task)",
        name, host.copies, host.gpus, host.gpus == 1 ? "" : "s"));
  return hasCopyForEachRank ? host.copies : host.gpus;
}

bool haveJoined() {
  llvm::StringRef directory = std::getenv(kCopiesVariable);
  return !directory.empty() && directory != "off";
}

std::string useJoinedHosts(launch::Training &training) {
  if (!haveJoined())
    return "";
  std::string directory = std::getenv(kCopiesVariable);
  if (!training.hosts.empty())
    return "the scheduler's copies are the hosts of this run; leave out "
           "--hosts";
  if (!fileExists(joinPath(directory, kHostsFile)))
    return std::string(kCopiesVariable) + ": found '" + directory +
           "', expected off, or what partita join has set";
  try {
    Message list = decode(MappedFile(joinPath(directory, kHostsFile)).text());
    for (size_t at = 0; at + 1 < list.size(); at += 2) {
      Allotment allotment = Allotment::parse(list[at + 1]);
      if (at == 0)
        allotment.adopt();
      training.hosts.push_back({list[at],
                                slotsOf(list[at], allotment, training.pipeline),
                                int64_t(at / 2)});
    }
  } catch (const Error &error) {
    return error.what();
  }
  training.remote.ssh = joinPath(directory, kLoginCommand);
  training.remote.areCopies = true;
  // The hosts of an allocation connect directly, which is faster than a relay.
  training.relays = false;
  return "";
}

} // namespace partita::copies
