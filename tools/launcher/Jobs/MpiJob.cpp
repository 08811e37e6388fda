//===- MpiJob.cpp - A job that runs at its site ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Jobs/MpiJob.h"
#include "runtime/base/Clock.h"
#include "runtime/io/File.h"
#include "tools/launcher/Hosts/Routing.h"
#include "tools/launcher/Jobs/Confinement.h"
#include "llvm/ADT/StringExtras.h"
#include <filesystem>
#include <set>
#include <unistd.h>

namespace partita::launch {

namespace fs = std::filesystem;
using llvm::StringRef;

/// This word stands for the daemon in the command that mpirun has for a host.
static const std::string kDaemon = "partita-daemon";
static constexpr double kSecondsToEnd = 5;

static std::string quoteAll(const Words &words) {
  return llvm::join(llvm::map_range(words, shellQuote), " ");
}

static Words toolOn(const Connection &host, const std::string &tool) {
  return {"sh", joinPath(host.directory, kRunner), fs::path(tool).filename()};
}

static const Member &headOf(llvm::ArrayRef<MpiJob::Part> parts) {
  for (const MpiJob::Part &part : parts)
    if (part.host->connection->isLocal)
      return *part.host;
  return *parts.front().host;
}

static std::string execOn(const Connection &host) {
  if (!host.sharesSignals())
    return "exec ";
  return "exec " +
         (host.isLocal ? shellQuote(helperPath("partita-rsh"))
                       : "\"$" + std::string(kRshVariable) + "\"") +
         " " + kShieldOption + " ";
}

/// Returns a script that ends the job of an mpirun, and lets its ranks save.
static std::string aborting(const DetachedProcess &mpirun) {
  if (!mpirun.host.sharesSignals())
    return mpirun.signalling(SIGTERM);
  // This mpirun is deaf to SIGTERM, so the ranks beside it get that directly.
  // Without any ranks, it may be waiting for ever for its daemons.
  return mpirun.signalling(SIGUSR1) + " && cd -P \"$folder/..\" || exit; " +
         forEachRank("&& kill $pid") + "; while [ -n \"$(" +
         forEachRank("&& echo $pid") + ")\" ]; do sleep 0.1; done; " +
         "for tick in $(seq 20); do " + mpirun.signalling(0) +
         " || exit; sleep 0.1; done; " + mpirun.signalling(SIGKILL);
}

/// The guard ignores the stop signals, so it needs another.
static constexpr int kGuardSignal = SIGALRM;

/// Returns a command that waits for kGuardSignal, and then aborts by a new
/// login.
static Words guardOf(const DetachedProcess &mpirun) {
  // When the launcher dies, the signal comes once for each of its threads.
  Words command = {"sh", "-c",
                   "trap 'trap \"\" ALRM; kill -9 $!; "
                   "exec \"$@\" >/dev/null 2>&1' ALRM; "
                   "sleep 999999999 & wait",
                   "sh"};
  llvm::append_range(command,
                     mpirun.host.login(aborting(mpirun), /*isShared=*/false));
  return command;
}

/// These settings, as of MPI Operator, are for an mpirun that logs in by
/// itself.
static bool isAboutLogins(StringRef variable) {
  StringRef name = variable.split('=').first.split("_MCA_").second;
  return name.starts_with("plm") || name.starts_with("ras") ||
         name.ends_with("default_hostfile") ||
         name.ends_with("default_dash_host") ||
         name.ends_with("set_default_slots") ||
         name.ends_with("keep_fqdn_hostnames");
}

MpiJob::MpiJob(const OpenMpi &mpi, std::vector<Part> given,
               const ProcessOptions &options)
    : mpi(mpi), parts(std::move(given)), head(headOf(parts)),
      captures(options.captures),
      mpirun(*head.connection, scriptOfHead(), options.inherited),
      guard(guardOf(mpirun), {/*captures=*/true, kGuardSignal}) {}

MpiJob::~MpiJob() {
  if (isOver)
    return;
  guard.signal(kGuardSignal);
  guard.waitAtMost(kSecondsToEnd, [] {});
}

void MpiJob::abort() { mpirun.send(aborting(mpirun)); }

Words MpiJob::networkOptions(const Member &host) const {
  if (namesNetworkOfMpi("oob"))
    return {};
  // One list serves all daemons of Open MPI 4, which ignore the names that they
  // lack. Those of Open MPI 5 crash on them, so each gets its own.
  std::set<std::string> names;
  for (const Part &part : parts) {
    if (part.host->facts.configuresMpi || part.host->interface.empty())
      return {};
    if (!mpi.hasPrrte || part.host == &host)
      names.insert(part.host->interface);
  }
  return mpi.option(OpenMpi::daemonInterfaces, llvm::join(names, ","));
}

std::string MpiJob::scriptOfHead() const {
  const Connection &host = *head.connection;
  Words command = {"env"};
  for (char **each = environ; *each; ++each)
    if (StringRef name = StringRef(*each).split('=').first; isAboutLogins(name))
      command.insert(command.begin() + 1, {"-u", name.str()});
    else if (name.contains("_MCA_"))
      command.emplace_back(*each);
  // The copies say themselves why a job has ended.
  if (host.isCopy)
    command.emplace_back("OMPI_MCA_orte_execute_quiet=1");
  // This is how the mpirun of Open MPI 5 makes prterun read its options.
  command.emplace_back("PRTE_MCA_schizo_proxy=ompi");
  const bool spans = spansHosts(
      llvm::map_to_vector(parts, [](const Part &part) { return part.host; }));
  const Words network = spans ? networkOptions(head) : Words();
  if (!spans)
    llvm::append_range(command, confiningToLoopback(&head));
  else if (!network.empty())
    llvm::append_range(command, confiningDaemon(head));
  llvm::append_range(command, host.isLocal ? Words{mpi.mpirun}
                                           : toolOn(host, mpi.starter));
  llvm::append_range(command, network);
  llvm::append_range(command, kUsualMpirunOptions);
  auto set = [&](OpenMpi::Parameter parameter, const std::string &value) {
    llvm::append_range(command, mpi.option(parameter, value));
  };
  // Inside an allocation, mpirun would take the scheduler's hosts and launcher.
  set(OpenMpi::allocations, "^gridengine,lsf,pbs,slurm,tm");
  set(OpenMpi::launcher, mpi.hasPrrte ? "ssh" : "rsh");
  // mpirun splits the login command at spaces, so it gets a relative path.
  set(OpenMpi::loginCommand, "sh ./login");
  set(OpenMpi::daemonCommand, kDaemon);
  set(OpenMpi::noTreeSpawn, "1");
  set(OpenMpi::keepHostNames, "1");
  for (const Part &part : parts) {
    const Connection &other = *part.host->connection;
    // The head may not know the name by which ssh reaches it.
    std::string name =
        part.host == &head && !other.isLocal ? "localhost" : other.name;
    llvm::append_values(command, "-np", std::to_string(part.slots), "--host",
                        printHosts({{name, part.slots}}), "--wdir", "/");
    llvm::append_range(command, part.command);
    command.emplace_back(":");
  }
  command.pop_back();
  return "printf %s " + shellQuote("printf '%s\\n' \"$*\" >>requests") +
         " >login; " + execOn(host) + quoteAll(command);
}

/// Drops what mpirun puts around the daemon's command, which assumes the same
/// installation everywhere.
void MpiJob::startDaemon(StringRef request) {
  StringRef words = request.split(kDaemon + " ").second.rsplit(" )").first;
  // A daemon that forks could be neither watched nor killed.
  auto [before, after] = words.split("--daemonize");
  for (const Part &part : parts) {
    Connection &host = *part.host->connection;
    if (host.isLocal || host.name != request.split(' ').first)
      continue;
    const Words network = networkOptions(*part.host);
    Words start = network.empty() ? Words() : confiningDaemon(*part.host);
    llvm::append_range(start, toolOn(host, mpi.daemon));
    // The last value of a parameter counts.
    Words own = mpi.hasPrrte ? network : Words();
    // The daemon of Open MPI 5 forks unless it is told not to.
    if (mpi.hasPrrte)
      own.emplace_back("--leave-session-attached");
    daemons.emplace_back(host, (execOn(host) + quoteAll(start) + " " + before +
                                after + " " + quoteAll(own))
                                   .str());
  }
}

void MpiJob::passOn(DetachedProcess &process) {
  for (auto [stream, file] : {std::pair(DetachedProcess::out, stdout),
                              std::pair(DetachedProcess::err, stderr)}) {
    std::string text = std::exchange(process.streams[stream], "");
    if (captures)
      output += text;
    if (captures || text.empty())
      continue;
    // Ctrl-C also ends the reader in `partita train | tee`, before the save.
    auto *handler = std::signal(SIGPIPE, SIG_IGN);
    std::fwrite(text.data(), 1, text.size(), file);
    std::fflush(file);
    std::signal(SIGPIPE, handler);
  }
}

std::optional<int> MpiJob::poll() {
  std::optional<int> code = mpirun.poll();
  passOn(mpirun);
  isOver |= code.has_value();
  std::string &requests = mpirun.streams[DetachedProcess::requests];
  for (size_t end; !isOver && (end = requests.find('\n')) != std::string::npos;
       requests.erase(0, end + 1))
    startDaemon(StringRef(requests).take_front(end));
  for (DetachedProcess &daemon : daemons) {
    if (daemon.poll().value_or(kSuccess) != kSuccess && !daemonFailed)
      daemonFailed = std::chrono::steady_clock::now();
    passOn(daemon);
  }
  // mpirun waits for ever for a daemon that has failed before it has called
  // back.
  if (!code && daemonFailed && secondsSince(*daemonFailed) > 2 * kSecondsToEnd)
    return kFailure;
  return code;
}

int MpiJob::waitAtMost(double seconds, const std::function<void()> &meanwhile) {
  auto endsWithin = [&](double limit) {
    for (auto start = std::chrono::steady_clock::now();
         !poll() && mpirun.host.isAlive() && secondsSince(start) < limit;
         sleepBriefly())
      meanwhile();
    return mpirun.poll().has_value();
  };
  if (!endsWithin(seconds)) {
    daemonFailed.reset();
    signal(SIGKILL);
    endsWithin(kSecondsToEnd);
  }
  isOver = true;
  return poll().value_or(kFailure);
}

} // namespace partita::launch
