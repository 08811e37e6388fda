//===- Cluster.cpp - The hosts of a job, lost ones too --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/Cluster.h"
#include "runtime/base/Clock.h"
#include "runtime/base/Fallbacks.h"
#include "runtime/base/HostShare.h"
#include "runtime/io/File.h"
#include "tools/launcher/Hosts/Routing.h"
#include "tools/launcher/Hosts/Shipping.h"
#include "tools/launcher/Jobs/Confinement.h"
#include "tools/launcher/Jobs/KilledRanks.h"
#include "tools/launcher/Jobs/Launcher.h"
#include "tools/launcher/Run/Datasets.h"
#include "tools/launcher/Run/Shortages.h"
#include "llvm/ADT/StringExtras.h"
#include <filesystem>
#include <unistd.h>

namespace partita::launch {

namespace fs = std::filesystem;

/// The highest level of x86-64 that all descriptions have the flags of.
static std::string commonLevel(const Words &cpus) {
  constexpr std::pair<const char *, const char *> kLevels[] = {
      {"x86-64-v2", "cx16 lahf_lm popcnt pni ssse3 sse4_1 sse4_2"},
      {"x86-64-v3", "avx avx2 bmi1 bmi2 f16c fma abm movbe xsave"},
      {"x86-64-v4", "avx512f avx512bw avx512cd avx512dq avx512vl"}};
  std::string best = "x86-64";
  for (auto [level, flags] : kLevels) {
    for (const std::string &cpu : cpus)
      for (llvm::StringRef flag : llvm::split(flags, ' '))
        if (!llvm::is_contained(llvm::split(cpu, ' '), flag))
          return best;
    best = level;
  }
  return best;
}

/// How the variables begin that ranks get from this environment. Which GPUs are
/// visible differs between hosts, so CUDA_VISIBLE_DEVICES is not among them.
constexpr const char *kForwarded[] = {"CUBLAS",
                                      "CUDA_DEVICE_ORDER=",
                                      "CUDA_LAUNCH_BLOCKING=",
                                      "CUDNN_",
                                      "FI_",
                                      "LD_LIBRARY_PATH=",
                                      "NCCL_",
                                      "OMP_",
                                      "PARTITA_",
                                      "PYTHONPATH=",
                                      "UCX_"};

Cluster::Cluster(HostList given, const RemoteOptions &options,
                 const RunDirectory &run, bool asksGpus, bool measuresLinks,
                 std::function<void()> meanwhile, Flags flags, Reach reach)
    : hosts(std::move(given)), options(options), run(run), asksGpus(asksGpus),
      meanwhile(std::move(meanwhile)), flags(std::move(flags)),
      absences(hosts.size()),
      launcher(HostFacts::ofThisHost(/*asksGpus=*/false)) {
  for (const HostSlots &host : hosts)
    members.push_back(logIn(host));
  for (Member &member : members)
    provide(member);
  auto all = llvm::to_vector(llvm::make_pointer_range(members));
  probed = probe(all, measuresLinks, reach);
  if (measuresLinks && sites().size() > 1)
    priceRelay(all, probed.sites, probed);
  if (reach == Reach::survey)
    return;
  for (size_t site : sites()) {
    HostList ordered = headFirst(site);
    for (const HostSlots &host : llvm::drop_begin(ordered, ordered.size() > 1))
      tryMpi(ordered.front(), host);
  }
}

bool Cluster::areOneSite(const HostList &some) const {
  return llvm::all_equal(llvm::map_to_vector(
      some, [this](const HostSlots &host) { return probed.sites[host.node]; }));
}

bool Cluster::relayBetween(llvm::ArrayRef<HostList> jobs) {
  std::vector<Member *> used;
  std::vector<size_t> groups;
  std::set<size_t> known;
  for (auto [number, job] : llvm::enumerate(jobs))
    for (const HostSlots &host : job) {
      used.push_back(&memberOf(host));
      groups.push_back(number);
      known.insert(probed.sites[host.node]);
    }
  return known.size() < jobs.size() && !probed.links.empty() &&
         priceRelay(used, groups, probed);
}

Network Cluster::probe(llvm::ArrayRef<Member *> some, bool measures,
                       Reach needed) const {
  if (needed == Reach::ssh) {
    auto each = llvm::seq(some.size());
    return {{}, "", {each.begin(), each.end()}};
  }
  const std::vector<size_t> oneSite(some.size());
  if (!spansHosts(some))
    return {{}, "", oneSite};
  const Routing routing(some, options);
  if (std::string objection = routing.firstObjection();
      needed == Reach::direct && !objection.empty())
    throw Error(objection);
  ProbeOptions how;
  how.measures = measures;
  how.triesAll = needed == Reach::survey;
  // Whoever has chosen a network for Open MPI may have closed that of the
  // hosts' names on purpose.
  bool hasOwnNetwork = (options.trustsNetwork || how.triesAll) &&
                       (launcher.configuresMpi || namesNetworkOfMpi("btl"));
  try {
    Network found = probeNetwork(routing, how);
    if ((needed == Reach::direct || hasOwnNetwork) && !found.separation.empty())
      throw Error(found.separation +
                  ". Only --sync diloco trains through ssh alone");
    return found;
  } catch (const HostLost &) {
    throw;
  } catch (const Error &error) {
    if (!hasOwnNetwork)
      throw;
    for (Member *member : some)
      member->interface = member->address = "";
    return {{}, error.what(), oneSite};
  }
}

std::unique_ptr<Connection> connectTo(const std::string &host,
                                      const RemoteOptions &options,
                                      const RunDirectory &run,
                                      const std::function<void()> &meanwhile) {
  try {
    return std::make_unique<Connection>(host, options, run, meanwhile);
  } catch (const NoWorkingDirectory &) {
    throw;
  } catch (const Error &error) {
    if (options.areCopies)
      throw;
    throw Error(error.what() + ("; '" + options.ssh) + " " + host +
                " true' must work without a password, or leave the host out of "
                "--hosts");
  }
}

Member Cluster::logIn(const HostSlots &host) {
  Member member;
  member.connection = connectTo(host.name, options, run, meanwhile);
  Connection &connection = *member.connection;
  connection.onTimeout = [this] { waitOutOutage(); };
  HostFacts &facts = member.facts = HostFacts::of(connection, asksGpus);
  if (connection.isLocal)
    return member;
  auto familyOf = [](const HostFacts &of) {
    return of.cpu.substr(0, of.cpu.find(' '));
  };
  if (familyOf(facts) != familyOf(launcher))
    throw Error("host " + host.name + " is " + familyOf(facts) + ", expected " +
                familyOf(launcher) +
                " like this host, which compiles the program");
  // The program and its source need this much, before any data or weights.
  constexpr double kLeastBytes = 64e6;
  connection.requireRoom(kLeastBytes, "the program");
  tryDatasets(connection, flags);
  return member;
}

void Cluster::provide(Member &member) {
  if (member.connection->isLocal)
    return;
  if (!dependencies) {
    dependencies.emplace(mpi);
    dependencies->addLibrariesOf(probeProgram());
  }
  if (member.providedFiles == dependencies->files().size())
    return;
  ship(*dependencies, *member.connection,
       /*needsGlibc=*/member.facts.glibc < launcher.glibc, options);
  if (member.providedFiles == 0)
    member.connection->push({helperPath(kBindLibrary), probeProgram()}, ".");
  member.providedFiles = dependencies->files().size();
}

std::string Cluster::cpuArch() const {
  Words cpus;
  for (const Member &member : members)
    cpus.push_back(member.facts.cpu);
  if (llvm::all_equal(cpus) && cpus.front() == launcher.cpu)
    return "native";
  if (!llvm::StringRef(launcher.cpu).starts_with("x86_64"))
    throw Error(
        "the hosts have different CPUs; give a --cpu-arch that all support");
  return commonLevel(cpus);
}

/// The arguments are in a script because mpirun would interpret some of them.
void Cluster::prepareStart(const HostSlots &host, const std::string &program,
                           const Words &arguments) {
  Connection &connection = connectionTo(host);
  std::string script = "cd \"${0%/*}\" && echo $$ >> pids && exec env";
  for (char **variable = environ; *variable; ++variable)
    for (const char *prefix : kForwarded)
      if (llvm::StringRef(*variable).starts_with(prefix))
        script += " " + shellQuote(*variable);
  script += std::string(" ") + kFaultReportVariable + "=faults " +
            kHostCoresVariable + "=" +
            std::to_string(memberOf(host).facts.cores);
  for (const std::string &word : confiningRank(memberOf(host)))
    script += " " + shellQuote(word);
  if (!connection.isLocal) {
    dependencies->addLibrariesOf(program);
    provide(memberOf(host));
    script += std::string(" sh ") + kRunner;
  }
  script += " " + shellQuote("." / fs::path(program).filename()) + " \"$@\"";
  for (const std::string &word : arguments)
    script += " " + shellQuote(word);
  connection.run("printf %s " + shellQuote(notingKills(script)) + " > start");
}

HostList Cluster::remaining() const {
  HostList list = hosts;
  llvm::erase_if(
      list, [&](const HostSlots &host) { return absences[host.node].isLost; });
  return list;
}

HostList Cluster::headFirst(size_t site) {
  HostList list = remaining();
  llvm::erase_if(list, [&](const HostSlots &host) {
    return probed.sites[host.node] != site;
  });
  std::stable_partition(
      list.begin(), list.end(),
      [this](const HostSlots &host) { return connectionTo(host).isLocal; });
  return list;
}

std::unique_ptr<MpiJob>
Cluster::start(const HostList &placement, const std::string &script,
               const ProcessOptions &how,
               const std::function<Words(const HostSlots &)> &variablesOf) {
  const bool spans = spansHosts(llvm::map_to_vector(
      placement, [this](const HostSlots &host) { return &memberOf(host); }));
  std::vector<MpiJob::Part> parts;
  for (const HostSlots &host : placement) {
    Words command = variablesOf ? variablesOf(host) : Words();
    if (spans)
      command.emplace_back(kSpansHosts);
    if (!command.empty())
      command.insert(command.begin(), "/usr/bin/env");
    llvm::append_values(command, "/bin/sh",
                        joinPath(connectionTo(host).directory, script));
    parts.push_back({&memberOf(host), host.slots, command});
  }
  return std::make_unique<MpiJob>(mpi, parts, how);
}

/// MPI may use another network than ssh.
void Cluster::tryMpi(const HostSlots &head, const HostSlots &host) {
  if (connectionTo(head).isLocal && connectionTo(host).isLocal)
    return;
  HostList both = {{head.name, /*slots=*/1, head.node}};
  if (host.node != head.node)
    both.push_back({host.name, /*slots=*/1, host.node});
  // Open MPI 5 hangs now and then with a healthy host, so one failure proves
  // nothing. The first wait is short, so that a lost host costs little more.
  std::string output;
  for (double seconds : {options.timeout / 4, options.timeout}) {
    std::unique_ptr<MpiJob> trial =
        start(both, "/dev/null", {/*captures=*/true});
    if (trial->waitAtMost(seconds, meanwhile) == kSuccess)
      return;
    output = trial->output;
  }
  std::string cause;
  for (const HostSlots &each : both)
    cause += findShortages(connectionTo(each), /*forGpus=*/false);
  if (cause.empty() && both.size() > 1 && !areConnected(head, host))
    cause = "; host " + head.name +
            " must accept its TCP connections on ports 1024 to 65535";
  throw Error("mpirun cannot start a process on host " + host.name + cause +
              (output.empty() ? "" : ":\n") + output);
}

bool Cluster::areConnected(const HostSlots &head, const HostSlots &host) {
  try {
    // The first probe has tried the ports of the ranks, and not those of
    // mpirun.
    ProbeOptions how;
    how.takesAnyPort = true;
    return probeNetwork(Routing({&memberOf(head), &memberOf(host)}, options),
                        how)
        .separation.empty();
  } catch (const Error &) {
    return false;
  }
}

void Cluster::waitOutOutage() {
  // Several heartbeats of a host that is well arrive in this time.
  constexpr double kDoubtSeconds = 3;
  if (!waitsOutOutages)
    return;
  auto hearsAny = [this] {
    return llvm::count_if(members, [](Member &each) {
             return each.connection->listen();
           }) > 0;
  };
  // The heartbeats that are here already may be old.
  hearsAny();
  auto connections = [this] {
    int count = 0;
    for (Member &member : members)
      count += member.connection->connections();
    return count;
  };
  int before = connections();
  bool isOffline = false;
  for (auto start = std::chrono::steady_clock::now(); !hearsAny();
       sleepBriefly()) {
    // A signal must not keep the last checkpoint from hosts that do answer.
    if (secondsSince(start) <= kDoubtSeconds)
      continue;
    throwIfInterrupted();
    if (!std::exchange(isOffline, true))
      options.say("waiting", "no host answers; if only this one is offline, "
                             "the job goes on without it");
  }
  // A host that has had to connect again shows an outage that is just over.
  if (isOffline || connections() != before)
    for (Member &member : members)
      member.connection->forgiveSilence();
}

std::string Cluster::drop(const HostSlots &host, const std::string &reason) {
  Absence &absence = absences[host.node];
  absence = {true, 2 * absence.waitSeconds, std::chrono::steady_clock::now(),
             nullptr};
  return "going on without " + host.name + ": " + reason;
}

Words Cluster::dropLostHosts() {
  using Faults = std::vector<std::pair<HostSlots, std::string>>;
  auto faultsOf = [](const HostList &some,
                     llvm::function_ref<void(const HostSlots &)> trial) {
    Faults faults;
    for (const HostSlots &host : some)
      try {
        trial(host);
      } catch (const Error &error) {
        faults.emplace_back(host, error.what());
      }
    return faults;
  };
  Words warnings;
  for (const auto &[host, reason] :
       faultsOf(remaining(), [this](const HostSlots &host) {
         connectionTo(host).killRanks();
       }))
    warnings.push_back(drop(host, reason));
  for (size_t site : sites()) {
    // A head that reaches few others may itself be the one that is cut off.
    std::optional<Faults> fewest;
    HostList own = headFirst(site);
    for (const HostSlots &head : own) {
      Faults faults =
          faultsOf(own, [&](const HostSlots &host) { tryMpi(head, host); });
      if (!fewest || faults.size() < fewest->size())
        fewest = faults;
      if (2 * faults.size() <= own.size())
        break;
    }
    for (const auto &[host, reason] : fewest.value_or(Faults()))
      warnings.push_back(drop(host, reason));
  }
  return warnings;
}

bool Cluster::tryToReturn(const HostSlots &host) {
  Absence &absence = absences[host.node];
  try {
    Member member = logIn(host);
    checkFitness(*member.connection);
    provide(member);
    member.connection->killRanks();
    std::vector<Member *> all = {&member};
    HostList others = headFirst(probed.sites[host.node]);
    for (const HostSlots &other : others)
      all.push_back(&memberOf(other));
    probe(all, /*measures=*/false, Reach::direct);
    memberOf(host) = std::move(member);
    tryMpi(others.empty() ? host : others.front(), host);
  } catch (const Error &error) {
    if (std::exchange(absence.obstacle, error.what()) != error.what())
      options.say("note", host.name + " stays out of the run: " + error.what());
    return false;
  }
  absence.isLost = false;
  absence.hasReturned = true;
  return true;
}

std::optional<std::string> Cluster::takeBackLostHost() {
  constexpr double kLongestWait = 600;
  for (auto [host, absence] : llvm::zip(hosts, absences)) {
    double waited = secondsSince(absence.since);
    if (!absence.isLost || waited < std::min(absence.waitSeconds, kLongestWait))
      continue;
    if (!absence.login)
      absence.login = std::make_unique<Process>(
          connectionTo(host).login("true", /*isShared=*/false),
          ProcessOptions{/*captures=*/true});
    std::optional<int> code = absence.login->poll();
    if (!code && waited < absence.waitSeconds + options.timeout)
      continue;
    absence.login.reset();
    if (code == kSuccess && tryToReturn(host))
      return host.name;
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
      // A replica of DiLoCo needs its last state if the run is continued.
      Connection &connection = connectionTo(host);
      Words states;
      std::string ifOwn;
      if (!connection.isLocal) {
        states = connection.askLines("ls -d " + std::string(kRemoteSites) +
                                     "/step-* 2>/dev/null; true");
        ifOwn = HostFolder::requiringOwner(run.identity()) + " && ";
      }
      if (states.empty()) {
        connection.run(ifOwn + "rm -rf " + shellQuote(connection.directory));
        continue;
      }
      connection.run(
          ifOwn + "mv " + shellQuote(states.back()) +
          " . && for each in *; do "
          "case $each in step-*) ;; *) rm -rf \"$each\" ;; esac; done && "
          "mkdir " +
          kRemoteSites + " && mv step-* " + kRemoteSites);
      warnings.push_back("host " + host.name +
                         " keeps the last state of its "
                         "replica in " +
                         connection.directory +
                         "; remove that unless you continue the run");
    } catch (const Error &error) {
      warnings.emplace_back(error.what());
    }
  return warnings;
}

} // namespace partita::launch
