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
#include "runtime/checkpoint/Rescue.h"
#include "runtime/checkpoint/Store.h"
#include "runtime/io/File.h"
#include "tools/launcher/Hosts/Cluster.h"
#include "tools/launcher/Hosts/Libraries.h"
#include "tools/launcher/Hosts/Staging.h"
#include "tools/launcher/Jobs/EarlierJob.h"
#include "tools/launcher/Jobs/KilledRanks.h"
#include "tools/launcher/Jobs/Launcher.h"
#include "tools/launcher/Jobs/Mirror.h"
#include "tools/launcher/Jobs/SiteJobs.h"
#include "tools/launcher/Run/ReplicaSettings.h"
#include "tools/launcher/Run/Shortages.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/FormatVariadic.h"
#include <filesystem>

namespace partita::launch {

namespace fs = std::filesystem;

namespace {

/// The variable that hides all GPUs but `taken`, which count those that are
/// visible now.
std::string visibleDevices(llvm::ArrayRef<int64_t> taken,
                           const HostFacts &host) {
  llvm::SmallVector<llvm::StringRef> visible;
  llvm::SplitString(host.visibleGpus, visible, ", ");
  std::string list;
  for (int64_t device : taken)
    list += (list.empty() ? "" : ",") + (size_t(device) < visible.size()
                                             ? visible[size_t(device)].str()
                                             : std::to_string(device));
  return "CUDA_VISIBLE_DEVICES=" + list;
}

/// Adds the working directories that the last job had, of which a Connection
/// takes only those that are marked as the run's.
RemoteOptions remoteOptionsOf(const Training &training,
                              const RunDirectory &run) {
  RemoteOptions options = training.remote;
  if (std::optional<JobRecord> record = JobRecord::read(run.path());
      record && record->remoteDirectory == options.directory &&
      (!record->id.empty() || record->belongsTo(run)))
    options.earlierDirectories = record->directories;
  return options;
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
  bool rejectNewcomer(const std::string &reason) override;
  void cleanUp() override { warn(cluster.cleanUp()); }

private:
  Connection &connectionTo(const HostSlots &host) {
    return cluster.connectionTo(host);
  }
  void warn(const Words &warnings) const {
    for (const std::string &warning : warnings)
      training.warn(warning);
  }

  /// Prepares each host. One that fails at this is left out if it has only just
  /// returned, or if its disk has filled up during the run.
  void forEachHost(const HostList &placement,
                   llvm::function_ref<void(const HostSlots &)> prepare);
  Ending runJob(const HostList &placement, const plan::Plan &compiled,
                Flags flags);
  /// Sets `sites`, and refuses a plan that they cannot run.
  Ending::Plan divide(const HostList &placement, const plan::Plan &compiled);
  /// Lets the next job go on from `rescues`, and returns true if they hold
  /// progress.
  bool keepRescue(const HostList &placement, int64_t period, int64_t firstStep);
  /// Copies the program and starts it once, which finds missing or unlike
  /// libraries before anything large is copied.
  void tryProgram(const HostList &placement);
  Words gpuVariablesOf(const HostSlots &host);
  int supervise(const HostList &placement, std::optional<Mirror> &mirror);
  void meanwhile();
  /// Notes where the job runs, and whether it may still do so.
  void record(const HostList &placement, const Flags &flags, bool isOpen);
  /// Ends what is left of a job that has failed, and looks for the cause.
  /// Returns true if that was a full disk, whose host is now left out.
  bool cleanUpAfter(Ending &ending);
  /// Leaves out the hosts whose disks are full, unless all are. Returns true if
  /// there were any.
  bool dropFullHosts();
  void removeStatus() const {
    fs::remove(
        followLinks(training.programFlags.find("--status").value_or("")));
  }
  void refuseCheckpointsElsewhere();

  const Training &training;
  const RunDirectory &directory;
  const RemoteOptions remote;
  std::unique_ptr<SiteJobs> job;
  /// These are the hosts of each job of the last start, and what they have
  /// saved.
  std::vector<HostList> sites;
  std::vector<CheckpointIndex> rescues;
  bool hasAskedForDiloco = false, isRelayPriced = false, hasTrained = false;
  std::chrono::steady_clock::time_point signalled;
  /// The job is being stopped for this host, unless it is "".
  std::string returnedHost;
  /// The job before was stopped for this one.
  std::string newcomer;
  Cluster cluster;
  Staging staging;
};

MpiLauncher::MpiLauncher(const Training &training, const RunDirectory &run)
    : training(training), directory(run),
      remote(remoteOptionsOf(training, run)),
      cluster(
          training.hosts, remote, run, training.pipeline.forGpus,
          /*measuresLinks=*/!training.pipeline.machine, [this] { meanwhile(); },
          training.programFlags, reachOf(training)),
      staging(training, run, withAbsolutePaths(training.programFlags)) {
  cluster.waitsOutOutages = training.maxRestarts > 0 && !remote.areCopies;
  cluster.checkFitness = [this](Connection &host) {
    staging.checkInputs(host);
  };
  // A job without a record may be there, such as one of version 0.3.0.
  takeUpJob(cluster.connectionsTo(training.hosts), JobRecord(),
            withAbsolutePaths(training.programFlags), run, remote);
  for (const HostSlots &host : training.hosts)
    staging.checkInputs(connectionTo(host));
  if (remote.areCopies && !training.beginsAnew &&
      training.programFlags.find("--resume") == "auto")
    refuseCheckpointsElsewhere();
}

/// Without a shared disk, a requeued job may have another host for copy 0.
void MpiLauncher::refuseCheckpointsElsewhere() {
  std::string folder = training.programFlags.find("--checkpoint").value_or("");
  int64_t own = stepOfNewestCheckpoint(folder);
  for (const HostSlots &host : llvm::drop_begin(training.hosts)) {
    std::string newest =
        connectionTo(host).ask("cd \"$OLDPWD\" && cd -- " + shellQuote(folder) +
                               " && ls -d step-*[0-9] | tail -n 1; true");
    if (int64_t step = 0; namesStep(newest, step) && step > own)
      throw Error(
          llvm::formatv(
              "host {0} has a checkpoint of step {1} in '{2}', but only those "
              "on this host are used, so the run would start after step {3}; "
              "copy it here, and put --checkpoint on a disk or in a bucket "
              "that all nodes have. If it is an earlier run's, move it away",
              host.name, step, folder, own)
              .str());
  }
}

void MpiLauncher::record(const HostList &placement, const Flags &flags,
                         bool isOpen) {
  // A scheduler ends the processes of its copies, and a job on this host alone
  // holds the lock of the run directory.
  std::vector<Connection *> hosts = cluster.connectionsTo(placement);
  if (remote.areCopies ||
      llvm::all_of(hosts, [](Connection *host) { return host->isLocal; })) {
    JobRecord::supersede(directory);
    return;
  }
  JobRecord record{directory.identity().self.id,
                   directory.path(),
                   remote.ssh,
                   remote.directory,
                   {},
                   flags,
                   sites.size() > 1,
                   isOpen};
  for (Connection *host : hosts)
    record.directories[host->name] = host->directory;
  record.write(directory);
}

bool MpiLauncher::cleanUpAfter(Ending &ending) {
  // The copies end with this launcher, and a scheduler leaves little time.
  if (remote.areCopies && SignalWatch::pending())
    return false;
  // Without its node the job is incomplete, and only the scheduler can replace
  // that.
  if (remote.areCopies)
    for (const HostSlots &host : cluster.remaining())
      if (Connection &copy = connectionTo(host); !copy.answers())
        throw Error("the copy on " + host.name +
                    " does not answer, so the job stops; started again, it "
                    "resumes from its last checkpoint");
  // This comes first, since the ranks that are left get killed next.
  for (const HostSlots &host : cluster.remaining())
    if (!SignalWatch::pending() && connectionTo(host).isAlive())
      ending.shortages += findKilledRanks(connectionTo(host));
  bool hadFullDisk = !SignalWatch::pending() && dropFullHosts();
  warn(cluster.dropLostHosts());
  for (const HostSlots &host : cluster.remaining())
    if (!SignalWatch::pending())
      ending.shortages +=
          findShortages(connectionTo(host), training.pipeline.forGpus);
  return hadFullDisk;
}

bool MpiLauncher::dropFullHosts() {
  HostList all = cluster.remaining();
  std::vector<std::pair<HostSlots, std::string>> full;
  // The run directory needs room whichever hosts train.
  for (const HostSlots &host : all)
    if (Connection &each = connectionTo(host); !each.isLocal && each.isAlive())
      if (std::string lack = findShortages(each, /*forGpus=*/false);
          !lack.empty())
        full.emplace_back(host, "its disk is full" + lack);
  if (full.size() == all.size())
    return false;
  for (const auto &[host, reason] : full) {
    connectionTo(host).killRanks();
    training.warn(cluster.drop(host, reason));
  }
  return !full.empty();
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
      if (cluster.hasReturned(host))
        training.warn(cluster.drop(host, error.what()));
      else if (!hasTrained || !dropFullHosts())
        throw;
      throw HostLost(error.what());
    }
}

void MpiLauncher::tryProgram(const HostList &placement) {
  std::vector<HostLibraries> libraries;
  forEachHost(placement, [&](const HostSlots &host) {
    staging.copyProgram(connectionTo(host));
    cluster.prepareStart(host, directory.program(), {});
    libraries.push_back(
        {host.name,
         connectionTo(host).ask(
             std::string("sh ./start --libraries && rm -f pids faults ") +
             kKillsFile + " " + kRescueFile)});
  });
  warn(compareLibraries(libraries));
}

Words MpiLauncher::gpuVariablesOf(const HostSlots &host) {
  const std::vector<Gpu> &all = cluster.memberOf(host).facts.gpus;
  if (training.pipeline.machine || all.empty())
    return host.taken.empty() ? Words()
                              : Words{visibleDevices(
                                    host.taken, cluster.memberOf(host).facts)};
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
  if ((SignalWatch::pending() || !returnedHost.empty() ||
       directory.hasMoved()) &&
      secondsSince(signalled) > 10) {
    job->signal(SIGUSR1);
    signalled = std::chrono::steady_clock::now();
  }
}

int MpiLauncher::supervise(const HostList &placement,
                           std::optional<Mirror> &mirror) {
  job = std::make_unique<SiteJobs>(
      cluster, placement, sites, training.remote,
      ProcessOptions{/*captures=*/false, SIGTERM, directory.lock()},
      [this](const HostSlots &host) { return gpuVariablesOf(host); });
  for (;; sleepBriefly()) {
    if (std::optional<int> code = job->supervise())
      return *code;
    if (training.adapts && !job->isEnding() && returnedHost.empty() &&
        !SignalWatch::pending())
      returnedHost = cluster.takeBackLostHost().value_or("");
    meanwhile();
    if (directory.hasMoved())
      continue;
    whileRunning();
    try {
      if (mirror)
        mirror->update();
    } catch (const std::exception &error) {
      training.warn(std::string("cannot fetch the outputs of rank 0: ") +
                    error.what());
    }
  }
}

Ending::Plan MpiLauncher::divide(const HostList &placement,
                                 const plan::Plan &compiled) {
  sites = {placement};
  if (compiled.mixing().spansSites && training.relays && placement.size() > 1)
    sites = divideIntoJobs(
        placement, connectionTo(placement.front())
                       .askLines("sh ./start --list-replicas; rm -f pids"));
  for (const HostList &site : sites) {
    if (cluster.areOneSite(site))
      continue;
    if (!compiled.mixing().spansSites &&
        !std::exchange(hasAskedForDiloco, true))
      return Ending::spansSites;
    const std::string &cause = cluster.network().separation;
    throw Error("a replica of this plan spans the hosts " + printHosts(site) +
                ", and must lie within one site; choose --zero-group, --grid "
                "and --pipeline so that it does" +
                (cause.empty() ? "" : ". As it is, " + cause));
  }
  if (sites.size() == 1)
    return Ending::suits;
  if (!std::exchange(isRelayPriced, true) && cluster.relayBetween(sites))
    return Ending::isMispriced;
  training.say("sites", llvm::join(llvm::map_range(sites, printHosts), " | ") +
                            ", joined through this host");
  return Ending::suits;
}

bool MpiLauncher::keepRescue(const HostList &placement, int64_t period,
                             int64_t firstStep) {
  // Handing the shared state to a site that has lost its own takes the link for
  // at least so many periods.
  constexpr int64_t kPeriodsOfJoining = 4;
  std::string folder = training.programFlags.find("--checkpoint").value_or(""),
              file = joinPath(folder, kRescueFile);
  int64_t saved = stepOfNewestCheckpoint(folder);
  // A new rescue has replaced the files of the last one.
  if (!rescues.empty() || saved >= firstStep)
    fs::remove(file);
  if (rescues.empty())
    return false;
  CheckpointIndex merged = mergeRescues(rescues);
  bool hasRebooted =
      saved >= std::max<int64_t>(firstStep, 1) &&
      rescues.size() < sites.size() &&
      llvm::none_of(
          placement,
          [this](const HostSlots &host) { return cluster.isLost(host); });
  if (merged.state.step <=
      saved + (hasRebooted ? kPeriodsOfJoining * period : 0))
    return false;
  writeFile(file, dumpCheckpointIndex(merged));
  training.say("saved",
               llvm::formatv("{0} of {1} sites keep their work up to step {2}",
                             rescues.size(), sites.size(), merged.state.step));
  // A site gets less far than this without the others.
  return merged.state.step > firstStep + 2 * period;
}

bool MpiLauncher::rejectNewcomer(const std::string &reason) {
  for (const HostSlots &host : cluster.remaining())
    if (host.name == newcomer) {
      training.warn(cluster.drop(host, reason));
      return true;
    }
  return false;
}

Ending MpiLauncher::run(const HostList &placement, const plan::Plan &compiled,
                        Flags flags) {
  int64_t firstStep = findLatestIndex(flags.find("--checkpoint").value_or(""))
                          .value_or(CheckpointIndex())
                          .state.step;
  rescues.clear();
  Ending ending = runJob(placement, compiled, std::move(flags));
  ending.hasProgressed = keepRescue(placement, compiled.mixEvery, firstStep);
  // The last host may have come back with an empty disk, or another in its
  // place.
  if (training.adapts && cluster.remaining().empty() && !SignalWatch::pending())
    for (const HostSlots &host : training.hosts)
      cluster.tryToReturn(host);
  return ending;
}

Ending MpiLauncher::runJob(const HostList &placement,
                           const plan::Plan &compiled, Flags flags) {
  auto endJob = llvm::make_scope_exit([&] { job.reset(); });
  flags = withAbsolutePaths(flags);
  // The directory of the checkpoints is a path of this machine.
  if (compiled.mixing().spansSites && !flags.find("--site-dir"))
    flags.set({"--site-dir", kRemoteSites});
  // The run's own checkpoints are no input to copy: rank 0 has them already.
  const bool namesOwn = resumesOwnFolder(flags);
  if (namesOwn)
    flags.set({"--resume", "auto"});
  newcomer = std::exchange(returnedHost, "");
  signalled = {};
  fs::remove(directory.mirrorMark());
  try {
    tryProgram(placement);
    Ending ending;
    if (ending.plan = divide(placement, compiled); ending.plan != Ending::suits)
      return ending;
    forEachHost(placement, [&](const HostSlots &host) {
      staging.copyInputs(connectionTo(host), flags);
      staging.copyWeights(connectionTo(host), host);
      staging.linkSiteState(connectionTo(host), flags);
    });
    const Flags asGiven = flags;
    staging.useCopies(flags);
    std::optional<Mirror> mirror;
    if (Connection &first = connectionTo(hostOfRankZero(placement));
        !first.isLocal) {
      training.say("mirroring", first.name + ":" + first.directory +
                                    "/outputs to this host");
      mirror.emplace(first, flags, directory).begin(flags);
    }
    if (namesOwn)
      flags.set({"--resume", flags.find("--checkpoint").value_or("")});
    for (const HostSlots &host : placement)
      cluster.prepareStart(host, directory.program(), flags.words());
    record(placement, asGiven, /*isOpen=*/true);
    hasTrained = true;
    ending.exitCode = supervise(placement, mirror);
    // The record stays open, so the next start fetches the outputs.
    directory.requireInPlace();
    if (sites.size() > 1)
      rescues = collectRescues(cluster.connectionsTo(placement));
    ending.returnedHost = returnedHost;
    bool hadFullDisk = ending.exitCode != kSuccess && cleanUpAfter(ending);
    try {
      if (mirror)
        mirror->finish();
    } catch (const Error &) {
      // A host that is left out may have lost its disk.
      if (!cluster.isLost(hostOfRankZero(placement)))
        throw;
      removeStatus();
    }
    // The others may well succeed where a full disk has made the job fail.
    if (hadFullDisk)
      removeStatus();
    // The mpirun of Open MPI 5 may exit with 0 when it has lost a daemon.
    if (std::optional<std::string> status =
            training.programFlags.find("--status");
        ending.exitCode == kSuccess && status && !fs::exists(*status)) {
      ending.exitCode = kFailure;
      cleanUpAfter(ending);
    }
    record(placement, asGiven, /*isOpen=*/false);
    if (ending.exitCode != kSuccess && training.pipeline.forGpus &&
        !SignalWatch::pending())
      for (const HostSlots &host : cluster.remaining())
        llvm::append_range(ending.faultReports,
                           connectionTo(host).askLines(
                               "cat faults 2>/dev/null; rm -f faults"));
    return ending;
  } catch (const HostLost &) {
    // Even a job that finished must run again if its outputs are incomplete.
    removeStatus();
    Ending ending{kFailure};
    cleanUpAfter(ending);
    return ending;
  }
}

} // namespace

std::unique_ptr<Launcher> makeMpiLauncher(const Training &training,
                                          const RunDirectory &run) {
  return std::make_unique<MpiLauncher>(training, run);
}

} // namespace partita::launch
