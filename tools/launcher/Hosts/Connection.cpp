//===- Connection.cpp - Commands and files on one host --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Hosts/Connection.h"
#include "runtime/base/Clock.h"
#include "runtime/base/HostShare.h"
#include "runtime/io/File.h"
#include "runtime/text/Quantity.h"
#include "tools/launcher/Jobs/DetachedProcess.h"
#include "tools/launcher/Jobs/OpenMpi.h"
#include "tools/launcher/Run/Privacy.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/SaveAndRestore.h"
#include <arpa/inet.h>
#include <filesystem>
#include <ifaddrs.h>
#include <netdb.h>

namespace partita::launch {

namespace {
/// A command has failed with its connection, but the host answers again.
struct ConnectionBroken : Error {
  using Error::Error;
};
} // namespace

static std::string textOf(const sockaddr *address) {
  return inet_ntoa(reinterpret_cast<const sockaddr_in *>(address)->sin_addr);
}

std::string addressOf(const std::string &name) {
  addrinfo wanted = {}, *found = nullptr;
  wanted.ai_family = AF_INET;
  if (getaddrinfo(name.c_str(), nullptr, &wanted, &found) != 0)
    return "";
  std::string address = textOf(found->ai_addr);
  freeaddrinfo(found);
  return address;
}

/// mpirun also starts ranks without ssh on any address of this host.
bool isThisHost(const std::string &name) {
  if (name == "localhost" || name == hostName())
    return true;
  std::string address = addressOf(name);
  ifaddrs *interfaces = nullptr;
  if (getifaddrs(&interfaces) != 0)
    return false;
  bool isOwn = false;
  for (ifaddrs *each = interfaces; each; each = each->ifa_next)
    isOwn |= each->ifa_addr && each->ifa_addr->sa_family == AF_INET &&
             textOf(each->ifa_addr) == address;
  freeifaddrs(interfaces);
  return isOwn;
}

static std::string lastReply(llvm::StringRef output) {
  return output.rsplit(kReply).second.split('\n').first.str();
}

static std::string recordedFolderOf(const std::string &host,
                                    const RemoteOptions &options) {
  auto found = options.earlierDirectories.find(host);
  return found == options.earlierDirectories.end() ? "" : found->second;
}

Connection::Connection(std::string host, const RemoteOptions &options,
                       const RunDirectory &run, std::function<void()> meanwhile,
                       Purpose purpose)
    : name(std::move(host)), isLocal(isThisHost(name)),
      isCopy(options.areCopies), folder(run.identity(), name, options.directory,
                                        recordedFolderOf(name, options)),
      directory("."), options(options), sourceFile(run.scripts() + "/source"),
      meanwhile(std::move(meanwhile)), ssh(isLocal ? "" : options.ssh, name),
      heard(std::chrono::steady_clock::now()) {
  for (connect(); ssh.isConnecting(); sleepBriefly()) {
    this->meanwhile();
    if (!isAlive())
      throw HostLost("host " + name + " does not answer");
  }
  if (std::optional<std::string> said = ssh.failure())
    throw Error("host " + name + ": ssh failed: " + *said);
  if (isLocal) {
    directory = run.localRanks() + "-" + name;
    // Users who take turns in a run cannot enter each other's.
    if (isForeign(directory))
      directory += "-" + userName();
    makePrivateFolder(directory);
  } else if (purpose == Purpose::visit) {
    // Only a login that works can tell that the directory is gone.
    std::string found = ask("printf :; " + folder.visiting());
    if (!found.empty() && !found.starts_with(":/"))
      throw NoEarlierDirectory("host " + name + " has no job of this run");
    directory = found.erase(0, 1);
  } else {
    directory = ask(folder.entering());
  }
  if (directory.empty())
    throw Error("host " + name + ": '" + options.ssh +
                "' did not run a command there");
  if (directory.front() != '/')
    throw NoWorkingDirectory(
        "host " + name + ": " + directory +
        "; give a --remote-dir that you can write, on a disk with room");
  heard = std::chrono::steady_clock::now();
  numConnections = 1;
  attempts = 0;
  startHeartbeat();
}

Connection::~Connection() {
  // No callback runs here, since a signal is often why the launcher ends.
  constexpr double kMostSeconds = 5;
  if (farewell.empty() || isLost)
    return;
  try {
    Process process(shell(farewell), {/*captures=*/true});
    for (auto start = std::chrono::steady_clock::now();
         !process.poll() && secondsSince(start) < kMostSeconds;)
      sleepBriefly();
  } catch (const std::exception &) {
    // The host is then left as a lost one is.
    return;
  }
}

Words Connection::shell(const std::string &script) const {
  return login("cd " + shellQuote(directory) + " || exit; " + script);
}

Words Connection::login(const std::string &script, bool isShared) const {
  if (isLocal)
    return {"sh", "-c", script};
  Words command = ssh.command(isShared);
  command.insert(command.end(), {name, forAnyShell(script)});
  return command;
}

Words Connection::rsync(const std::string &remote, Words arguments) const {
  // The path goes to cd, because rsync would expand wildcards in it.
  std::string server =
      "echo " + kReply + " && cd " +
      shellQuote(std::filesystem::path(directory) / remote) + " && exec sh " +
      shellQuote(joinPath(directory, kRunner)) + " rsync \"$@\"";
  // rsync would take a login script's greeting for a part of its protocol.
  std::string filter = "\"$@\" | while read -r line; do case $line in *" +
                       kReply + ") exec cat;; esac; done";
  arguments.insert(
      arguments.begin(),
      {requireTool("rsync", "rsync"), "--recursive", "--times",
       "--omit-dir-times", "--copy-links", "--modify-window=-1",
       "--blocking-io",
       "--rsh=sh -c '" + filter + "' sh " + llvm::join(ssh.command(), " "),
       "--rsync-path=" + forAnyShell(server)});
  return arguments;
}

void Connection::resuming(const std::function<void()> &work) {
  // A command may itself be what breaks the connection.
  constexpr int kMostBreaks = 100;
  if (isResuming)
    return work();
  llvm::SaveAndRestore outermost(isResuming, true);
  for (int breaks = 0;; ++breaks)
    try {
      return work();
    } catch (const ConnectionBroken &) {
      if (breaks == kMostBreaks)
        throw;
    }
}

std::string Connection::complete(const Words &command) {
  std::string output;
  resuming([&] { output = tryOnce(command); });
  return output;
}

std::string Connection::tryOnce(const Words &command) {
  // rsync's code for files that were renamed or removed while it ran.
  constexpr int kVanished = 24;
  auto lost = [&] { return HostLost("host " + name + " does not answer"); };
  if (numConnections > 0 && attempts > 0 && !answers())
    throw lost();
  int connection = numConnections;
  Process process(command, {/*captures=*/true});
  int code = process.wait([&] {
    meanwhile();
    if (!isAlive())
      throw lost();
  });
  std::string program = std::filesystem::path(command.front()).filename();
  if (code == 0 || (code == kVanished && program == "rsync"))
    return process.output;
  if (numConnections > 0 && !answers())
    throw lost();
  if (numConnections != connection)
    throw ConnectionBroken("the connection to host " + name +
                           " keeps breaking");
  throw Error("host " + name + ": " + program + " failed with exit code " +
              std::to_string(code) + ": " +
              llvm::StringRef(process.output).trim().take_back(2000).str());
}

void Connection::run(const std::string &script) { complete(shell(script)); }

std::string Connection::ask(const std::string &script) {
  return lastReply(complete(shell("reply=$(" + script + ") && printf '%s\\n' " +
                                  kReply + "\"$reply\"")));
}

Words Connection::askLines(const std::string &script,
                           const std::string &source) {
  Words command = shell("(" + script + "\n) | sed 's/^/" + kReply + "/'");
  if (!source.empty()) {
    // A file has no limit of length, as an argument has.
    writeFile(sourceFile, source);
    command.insert(command.begin(),
                   {"sh", "-c", "sh \"$0\" | \"$@\"", sourceFile});
  }
  std::string output = complete(command);
  Words lines;
  for (llvm::StringRef line : llvm::split(output, '\n'))
    if (line.contains(kReply))
      lines.push_back(line.split(kReply).second.str());
  return lines;
}

void Connection::requireRoom(double bytes, const std::string &what,
                             const Words &copies) {
  std::string script = "set -- $(df -Pk . | tail -n 1); echo $4";
  for (const std::string &copy : copies)
    script += "; du -sk " + shellQuote(copy) + " 2>/dev/null";
  Words lines = askLines(script);
  double room = 0;
  for (const std::string &line : lines)
    room += 1024 * std::strtod(line.c_str(), nullptr);
  if (!lines.empty() && !lines.front().empty() && room < bytes)
    throw Error("the disk of host " + name + " has " + formatBytes(room) +
                " free in " + directory + ", expected " + formatBytes(bytes) +
                " for " + what +
                "; make room, or give a --remote-dir on another disk");
}

void Connection::push(const Words &local, const std::string &remote,
                      Words flags) {
  llvm::append_range(flags, local);
  flags.push_back(name + ":./");
  complete(rsync(remote, flags));
}

void Connection::pull(const std::string &remote, const std::string &local,
                      Words flags) {
  // The umask of this host decides the modes, as for a job that runs here.
  flags.insert(flags.end(),
               {"--fsync", "--chmod=ugo=rwX", "--partial-dir=.partial",
                "--keep-dirlinks", name + ":./", local + "/"});
  complete(rsync(remote, flags));
}

bool Connection::has(const std::string &path) {
  return ask("test ! -r " + shellQuote(path) + " || echo yes") == "yes";
}

bool Connection::hasSame(const std::string &path, const Words &flags) {
  if (!has(path))
    return false;
  auto matches = [&](const char *comparison) {
    Words words = flags;
    words.insert(words.end(),
                 {"--dry-run", "--delete", "--keep-dirlinks", comparison,
                  "--out-format=" + kReply + "%i", path, name + ":./"});
    std::string changes =
        complete(rsync(std::filesystem::path(path).parent_path(), words));
    // Even an empty folder may count, as a class of pictures.
    return !llvm::StringRef(changes).contains(kReply + "<") &&
           !llvm::StringRef(changes).contains(kReply + "cd") &&
           !llvm::StringRef(changes).contains("*deleting");
  };
  // Equal sizes and times save reading the files.
  return matches("--no-checksum") || matches("--checksum");
}

std::string forEachRank(const std::string &action) {
  // Process ids are reused, so a rank is also known by its directory.
  return "for pid in $(cat pids 2>/dev/null); do [ /proc/$pid/cwd -ef . ] " +
         action + "; done";
}

size_t Connection::signalRanks(int number) {
  return askLines(forEachRank("&& kill -" + std::to_string(number) +
                              " $pid && echo $pid"))
      .size();
}

bool Connection::hasOpenFile(const std::string &pattern) {
  return !askLines(forEachRank("&& ls -l /proc/$pid/fd") + " | grep -E " +
                   shellQuote(pattern))
              .empty();
}

void Connection::killRanks() {
  run(forEachRank("&& kill -9 $pid") + "; rm -f pids; " +
      DetachedProcess::killingAll());
}

void Connection::connect() {
  connected = std::chrono::steady_clock::now();
  ++attempts;
  heartbeat.reset();
  ssh.connect();
}

void Connection::startHeartbeat() {
  std::string ended = "$(" + forEachRank("|| echo ended") + ")";
  // A container may come back with an empty disk.
  heartbeat.emplace(login("cd " + shellQuote(directory) +
                          " || cd /; while echo " + kReply + " " +
                          kRemoteCheckpoints + "/step-*/index.json " +
                          kRemoteCallbacks + "/request-* , " + ended +
                          "; do sleep 0.5; done"),
                    ProcessOptions{/*captures=*/true});
}

bool Connection::listen() {
  // `ufw limit` blocks a client for as long as it tries six times in 30
  // seconds.
  constexpr double kLongestPause = 7;
  if (numConnections == 0)
    return false;
  if (!heartbeat && !ssh.isConnecting() && !ssh.failure())
    startHeartbeat();
  bool hasEnded = ssh.failure() || (heartbeat && heartbeat->poll());
  // Unlike a host, a copy never comes back.
  isLost |= isCopy && heartbeat && heartbeat->poll() == kCopyIsGone;
  std::string beat;
  if (heartbeat) {
    std::string &output = heartbeat->output;
    size_t end = output.rfind('\n') + 1;
    beat = lastReply(output.substr(0, end));
    output.erase(0, end);
  }
  if (!beat.empty()) {
    auto [names, ended] = llvm::StringRef(beat).split(',');
    listing = names;
    rankHasEnded = ended.contains("ended");
    heard = connected = std::chrono::steady_clock::now();
    numConnections += std::exchange(attempts, 0) > 0;
  }
  // A broken or stalled connection is not yet a lost host.
  double pause = std::min(std::ldexp(1, attempts), kLongestPause);
  if (secondsSince(connected) > (hasEnded ? pause : options.timeout / 2))
    connect();
  return !beat.empty();
}

bool Connection::isAlive() {
  if (isLost)
    return false;
  listen();
  auto isLate = [this] {
    return !isLocal && secondsSince(heard) > options.timeout;
  };
  if (isLate())
    onTimeout();
  isLost |= isLate();
  return !isLost;
}

bool Connection::answers() {
  // This also discards the heartbeats that came before.
  if (!isAlive() || isLocal)
    return isLocal;
  for (auto before = heard; isAlive(); sleepBriefly()) {
    if (heard != before && attempts == 0)
      return true;
    meanwhile();
  }
  return false;
}

} // namespace partita::launch
