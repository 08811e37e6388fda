//===- MpiLauncher.cpp - Ranks as processes on hosts ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Each host gets a script that starts a rank in its working directory, and
// mpirun runs that script.
//
//===----------------------------------------------------------------------===//

#include "runtime/base/Clock.h"
#include "runtime/base/Signals.h"
#include "tools/lib/Launch/Cluster.h"
#include "tools/lib/Launch/Launcher.h"
#include "tools/lib/Launch/Libraries.h"
#include "tools/lib/Launch/Mirror.h"
#include "tools/lib/Launch/Staging.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/ADT/StringExtras.h"
#include <filesystem>

namespace partita::launch {

namespace fs = std::filesystem;

namespace {

/// The variable that hides all GPUs but `taken`, which count those that are
/// visible now.
std::string visibleDevices(llvm::ArrayRef<int64_t> taken, bool isLocal) {
  llvm::SmallVector<llvm::StringRef> visible;
  if (const char *given = std::getenv("CUDA_VISIBLE_DEVICES"); given && isLocal)
    llvm::StringRef(given).split(visible, ',');
  std::string list;
  for (int64_t device : taken)
    list += (list.empty() ? "" : ",") + (size_t(device) < visible.size()
                                             ? visible[size_t(device)].str()
                                             : std::to_string(device));
  return "CUDA_VISIBLE_DEVICES=" + list;
}

Flags withAbsolutePaths(Flags flags) {
  for (Flag &flag : flags)
    if (flag.isInput() || flag.isOutput())
      flag.value = absolutePath(flag.value);
  return flags;
}

const HostSlots &hostOfRankZero(const HostList &placement) {
  for (const HostSlots &host : placement)
    if (llvm::is_contained(host.ranks, 0))
      return host;
  return placement.front();
}

class MpiLauncher : public Launcher {
public:
  MpiLauncher(const Training &training, const RunDirectory &run);

  HostList hosts() const override { return cluster.remaining(); }
  std::vector<DetectedHost> detectedHosts() override;
  Network network() const override { return cluster.network(); }
  std::string cpuArch() override { return cluster.cpuArch(); }
  Ending run(const HostList &placement, const plan::Plan &compiled,
             Flags flags) override;
  void cleanUp() override { warn(cluster.cleanUp()); }

private:
  Connection &connectionTo(const HostSlots &host) {
    return cluster.connectionTo(host);
  }
  void warn(const Words &warnings) const {
    for (const std::string &warning : warnings)
      training.warn(warning);
  }

  /// Prepares each host. One that has returned and fails at this is left out
  /// again.
  void forEachHost(const HostList &placement,
                   llvm::function_ref<void(const HostSlots &)> prepare);
  Ending runJob(const HostList &placement, Flags flags);
  /// Copies the program and starts it once, which finds missing or unlike
  /// libraries before anything large is copied.
  void tryProgram(const HostList &placement);
  Words gpuVariablesOf(const HostSlots &host);
  int supervise(const HostList &placement, std::optional<Mirror> &mirror);
  void meanwhile();

  const Training &training;
  const RunDirectory &directory;
  std::unique_ptr<MpiJob> job;
  std::chrono::steady_clock::time_point signalled;
  /// The job is being stopped for this host, unless it is "".
  std::string returnedHost;
  Cluster cluster;
  Staging staging;
};

MpiLauncher::MpiLauncher(const Training &training, const RunDirectory &run)
    : training(training), directory(run),
      cluster(
          training.hosts, training.remote, run, training.pipeline.forGpus,
          /*measuresLinks=*/!training.pipeline.machine, [this] { meanwhile(); },
          training.programFlags),
      staging(training, run, withAbsolutePaths(training.programFlags)) {
  cluster.waitsOutOutages = training.maxRestarts > 0;
  cluster.checkFitness = [this](Connection &host) {
    staging.checkInputs(host);
  };
  if (const auto &exposed = cluster.network().publicAddresses; !exposed.empty())
    training.warn("ranks will listen on public addresses (" +
                  llvm::join(exposed, ", ") +
                  ") without encryption or authentication; let a firewall "
                  "admit only the other hosts, or use a VPN");
  // What a launcher that was killed has left.
  for (const HostSlots &host : training.hosts) {
    connectionTo(host).killRanks();
    if (Mirror mirror(connectionTo(host),
                      withAbsolutePaths(training.programFlags), run);
        mirror.isUnfinished())
      mirror.finish();
    staging.checkInputs(connectionTo(host));
  }
}

std::vector<DetectedHost> MpiLauncher::detectedHosts() {
  std::vector<DetectedHost> all;
  for (const HostSlots &host : training.hosts)
    all.push_back({host.name, cluster.memberOf(host).facts, host.slots});
  return all;
}

void MpiLauncher::forEachHost(
    const HostList &placement,
    llvm::function_ref<void(const HostSlots &)> prepare) {
  for (const HostSlots &host : placement)
    try {
      prepare(host);
    } catch (const Error &error) {
      if (!cluster.hasReturned(host))
        throw;
      training.warn(cluster.drop(host, error.what()));
      throw HostLost(error.what());
    }
}

void MpiLauncher::tryProgram(const HostList &placement) {
  std::vector<HostLibraries> libraries;
  forEachHost(placement, [&](const HostSlots &host) {
    staging.copyProgram(connectionTo(host));
    cluster.prepareStart(host, directory.program(), {});
    libraries.push_back(
        {host.name, connectionTo(host).ask(
                        "sh ./start --libraries && rm -f pids memory")});
  });
  warn(compareLibraries(libraries));
}

Words MpiLauncher::gpuVariablesOf(const HostSlots &host) {
  const std::vector<Gpu> &all = cluster.memberOf(host).facts.gpus;
  if (training.pipeline.machine || all.empty())
    return host.taken.empty()
               ? Words()
               : Words{visibleDevices(host.taken, connectionTo(host).isLocal)};
  std::vector<Gpu> gpus;
  for (int64_t index : host.taken)
    gpus.push_back(all[size_t(index) % all.size()]);
  return variablesFor(gpus.empty() ? all : gpus);
}

void MpiLauncher::meanwhile() {
  if (!job)
    return throwIfInterrupted();
  job->poll();
  // mpirun kills the ranks soon after SIGTERM, but only forwards SIGUSR1. It is
  // repeated because ranks that have yet to start would miss it.
  if ((SignalWatch::pending() || !returnedHost.empty()) &&
      secondsSince(signalled) > 10) {
    job->signal(SIGUSR1);
    signalled = std::chrono::steady_clock::now();
  }
}

int MpiLauncher::supervise(const HostList &placement,
                           std::optional<Mirror> &mirror) {
  job = cluster.start(
      placement, "start", {/*captures=*/false, SIGTERM, directory.lock()},
      [this](const HostSlots &host) { return gpuVariablesOf(host); });
  MpiJob &process = *job;
  auto isAlive = [&](const HostSlots &host) {
    return connectionTo(host).isAlive();
  };
  auto hasEndedRank = [&](const HostSlots &host) {
    return connectionTo(host).hasEndedRank();
  };
  // mpirun may wait for ever for a host that it cannot reach.
  std::optional<std::chrono::steady_clock::time_point> ending;
  for (; !process.poll() && llvm::all_of(placement, isAlive); sleepBriefly()) {
    if (llvm::none_of(placement, hasEndedRank))
      ending.reset();
    else if (!ending)
      ending = std::chrono::steady_clock::now();
    else if (secondsSince(*ending) > training.remote.timeout)
      break;
    if (training.adapts && !ending && returnedHost.empty() &&
        !SignalWatch::pending())
      returnedHost = cluster.takeBackLostHost().value_or("");
    meanwhile();
    whileRunning();
    try {
      if (mirror)
        mirror->update();
    } catch (const std::exception &error) {
      training.warn(std::string("cannot fetch the outputs of rank 0: ") +
                    error.what());
    }
  }
  // SIGTERM lets the ranks save, but crashes an mpirun that is already
  // aborting.
  if (!ending)
    process.signal(SIGTERM);
  return process.waitAtMost(/*seconds=*/5, [] {});
}

Ending MpiLauncher::run(const HostList &placement, const plan::Plan &,
                        Flags flags) {
  Ending ending = runJob(placement, std::move(flags));
  // The last host may have come back with an empty disk, or another in its
  // place.
  if (training.adapts && cluster.remaining().empty() && !SignalWatch::pending())
    for (const HostSlots &host : training.hosts)
      cluster.tryToReturn(host);
  return ending;
}

Ending MpiLauncher::runJob(const HostList &placement, Flags flags) {
  auto endJob = llvm::make_scope_exit([&] { job.reset(); });
  flags = withAbsolutePaths(flags);
  returnedHost.clear();
  signalled = {};
  fs::remove(directory.mirrorMark());
  try {
    tryProgram(placement);
    forEachHost(placement, [&](const HostSlots &host) {
      staging.copyInputs(connectionTo(host), flags);
      staging.copyWeights(connectionTo(host), host);
      staging.linkSiteState(connectionTo(host), flags);
    });
    staging.useCopies(flags);
    std::optional<Mirror> mirror;
    if (Connection &first = connectionTo(hostOfRankZero(placement));
        !first.isLocal) {
      training.say("mirroring", first.name + ":" + first.directory +
                                    "/outputs to this host");
      mirror.emplace(first, flags, directory).begin(flags);
    }
    for (const HostSlots &host : placement)
      cluster.prepareStart(host, directory.program(), flags.words());
    Ending ending{supervise(placement, mirror)};
    ending.returnedHost = returnedHost;
    if (ending.exitCode != kSuccess)
      warn(cluster.dropLostHosts());
    try {
      if (mirror)
        mirror->finish();
    } catch (const Error &) {
      // A host that is left out may have lost its disk.
      if (!cluster.isLost(hostOfRankZero(placement)))
        throw;
      fs::remove(training.programFlags.find("--status").value_or(""));
    }
    // The mpirun of Open MPI 5 may exit with 0 when it has lost a daemon.
    if (std::optional<std::string> status =
            training.programFlags.find("--status");
        ending.exitCode == kSuccess && status && !fs::exists(*status)) {
      ending.exitCode = kFailure;
      warn(cluster.dropLostHosts());
    }
    if (ending.exitCode != kSuccess && training.pipeline.forGpus)
      for (const HostSlots &host : cluster.remaining())
        llvm::append_range(ending.memoryReports,
                           connectionTo(host).askLines(
                               "cat memory 2>/dev/null; rm -f memory"));
    return ending;
  } catch (const HostLost &) {
    // Even a job that finished must run again if its outputs are incomplete.
    fs::remove(training.programFlags.find("--status").value_or(""));
    warn(cluster.dropLostHosts());
    return {kFailure};
  }
}

} // namespace

std::unique_ptr<Launcher> makeMpiLauncher(const Training &training,
                                          const RunDirectory &run) {
  return std::make_unique<MpiLauncher>(training, run);
}

} // namespace partita::launch
