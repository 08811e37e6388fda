//===- Survey.cpp - Hosts and their network without a run -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/Survey.h"
#include "runtime/base/Launch.h"
#include "runtime/base/Signals.h"
#include "runtime/io/File.h"
#include "tools/launcher/Hosts/Cluster.h"
#include "tools/launcher/Hosts/GpuAdvice.h"
#include "tools/launcher/Hosts/Routing.h"
#include "tools/launcher/Run/Privacy.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/Support/FileSystem.h"
#include <filesystem>

namespace partita::launch {

static int64_t devicesOf(const HostFacts &facts, bool hasGpus, bool needsNccl) {
  int64_t gpus =
      needsNccl ? countUsableGpus(facts) : int64_t(facts.gpus.size());
  return hasGpus ? std::max<int64_t>(gpus, 1) : 1;
}

static Survey describe(std::vector<DetectedHost> hosts, const Network &network,
                       std::optional<bool> forGpus, bool needsNccl) {
  bool hasGpus = forGpus.value_or(llvm::none_of(
      hosts, [](const DetectedHost &host) { return host.facts.gpus.empty(); }));
  int64_t devices = 0;
  for (DetectedHost &host : hosts) {
    if (host.ranks == 0)
      host.ranks = devicesOf(host.facts, hasGpus, needsNccl);
    devices += host.ranks;
  }
  DetectedMachine machine(hosts, network, hasGpus);
  return {machine.text, machine.notes, hasGpus, devices, hosts};
}

/// Calls `visit` with a temporary run directory, and returns what it throws.
template <typename Result>
static llvm::Expected<Result>
withScratch(llvm::function_ref<Result(const RunDirectory &)> visit) {
  SignalWatch watch;
  forgetScheduler();
  llvm::SmallString<128> scratch;
  if (std::error_code error = makeTemporaryFolder("partita-survey", scratch))
    return llvm::createStringError("cannot create a temporary directory: " +
                                   error.message());
  auto remove = llvm::make_scope_exit([&] {
    llvm::consumeError(
        llvm::errorCodeToError(llvm::sys::fs::remove_directories(scratch)));
  });
  try {
    return visit(RunDirectory(scratch.c_str()));
  } catch (const Interrupted &) {
    return llvm::createStringError("interrupted");
  } catch (const std::exception &error) {
    return llvm::createStringError(llvm::Twine(error.what()));
  }
}

llvm::Expected<Survey> surveyHosts(const HostList &hosts, RemoteOptions remote,
                                   std::optional<bool> forGpus, Reach reach,
                                   bool needsNccl) {
  remote.complete();
  return withScratch<Survey>([&](const RunDirectory &run) {
    if (hosts.empty())
      return describe(
          {{"this host", HostFacts::ofThisHost(/*asksGpus=*/true), 0}}, {},
          forGpus, needsNccl);
    Cluster cluster(hosts, remote, run, /*asksGpus=*/true,
                    /*measuresLinks=*/true, throwIfInterrupted, /*flags=*/{},
                    reach);
    std::vector<DetectedHost> all;
    for (const HostSlots &host : hosts)
      all.push_back({host.name, cluster.memberOf(host).facts, host.slots});
    Survey survey = describe(all, cluster.network(), forGpus, needsNccl);
    llvm::append_range(survey.notes, cluster.cleanUp());
    return survey;
  });
}

static void removeWorkingDirectory(Connection &host, const RunDirectory &run) {
  if (!host.isLocal)
    host.run(HostFolder::requiringOwner(run.identity()) + " && rm -rf " +
             shellQuote(host.directory));
}

llvm::Expected<std::vector<DetectedHost>>
askForGpus(const HostList &hosts, const RemoteOptions &remote, bool needsAll) {
  using Hosts = std::vector<DetectedHost>;
  if (hosts.empty())
    return Hosts{{"this host", HostFacts::ofThisHost(/*asksGpus=*/true)}};
  return withScratch<Hosts>([&](const RunDirectory &run) {
    Hosts found;
    for (const HostSlots &host : hosts) {
      std::unique_ptr<Connection> connection =
          connectTo(host.name, remote, run, throwIfInterrupted);
      found.push_back({host.name, HostFacts::of(*connection, /*asksGpus=*/true),
                       host.slots});
      removeWorkingDirectory(*connection, run);
      if (needsAll && found.back().facts.gpus.empty())
        break;
    }
    return found;
  });
}

llvm::Expected<std::string> objectionToNetwork(const HostList &hosts,
                                               const RemoteOptions &remote,
                                               bool needsAll) {
  return withScratch<std::string>([&](const RunDirectory &run) {
    std::vector<Member> members(hosts.size());
    for (auto [host, member] : llvm::zip(hosts, members)) {
      member.connection = connectTo(host.name, remote, run, throwIfInterrupted);
      member.facts = HostFacts::of(*member.connection, /*asksGpus=*/false);
    }
    const Routing routing(llvm::to_vector(llvm::make_pointer_range(members)),
                          remote);
    for (Member &member : members)
      removeWorkingDirectory(*member.connection, run);
    return needsAll || !routing.allowsAnyPair() ? routing.firstObjection() : "";
  });
}

llvm::Expected<int> measureHosts(HostList hosts, RemoteOptions remote,
                                 const Measurement &measurement) {
  namespace fs = std::filesystem;
  remote.complete();
  return withScratch<int>([&](const RunDirectory &run) -> int {
    Cluster cluster(hosts, remote, run, measurement.forGpus,
                    /*measuresLinks=*/false, throwIfInterrupted);
    auto cleanUp = llvm::make_scope_exit([&] {
      try {
        cluster.cleanUp();
      } catch (const Interrupted &) { // NOLINT(bugprone-empty-catch)
        // The user would rather not wait for the hosts.
      }
    });
    std::string program = measurement.build(cluster.cpuArch());
    if (program.empty())
      return kFailure;
    // Messages of the program name the file as the user knows it.
    std::string output = absolutePath(measurement.output);
    fs::path name = fs::path(output).filename();
    Connection &first = cluster.connectionTo(hosts.front());
    Words arguments = measurement.arguments;
    llvm::append_values(arguments, "-o",
                        first.isLocal ? output : ("output" / name).string());
    for (HostSlots &host : hosts) {
      if (host.slots == 0)
        host.slots = devicesOf(cluster.memberOf(host).facts,
                               measurement.forGpus, /*needsNccl=*/true);
      Connection &connection = cluster.connectionTo(host);
      if (connection.isLocal)
        connection.run("ln -s " + shellQuote(program) + " .");
      else
        connection.push({program}, ".");
      cluster.prepareStart(host, program, arguments);
    }
    first.run("mkdir -p output");
    if (!first.isLocal && fileExists(output))
      first.push({output}, "output");
    std::unique_ptr<MpiJob> job = cluster.start(hosts, "start");
    bool isStopping = false;
    int code = job->waitAtMost(HUGE_VAL, [&] {
      if (SignalWatch::pending() && !std::exchange(isStopping, true))
        job->abort();
      for (const HostSlots &host : hosts)
        if (!cluster.connectionTo(host).isAlive())
          throw HostLost("host " + host.name + " does not answer");
    });
    if (code == kSuccess && !first.isLocal)
      first.pull("output", fs::path(output).parent_path());
    return code;
  });
}

} // namespace partita::launch
