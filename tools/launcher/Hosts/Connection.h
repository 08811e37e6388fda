//===- Connection.h - Commands and files on one host ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_HOSTS_CONNECTION_H
#define PARTITA_TOOLS_LAUNCHER_HOSTS_CONNECTION_H

#include "partita/types.h"
#include "tools/launcher/Hosts/HostFolder.h"
#include "tools/launcher/Hosts/SshMaster.h"
#include "tools/launcher/Run/RunDirectory.h"
#include "tools/launcher/Run/Training.h"
#include <chrono>

namespace partita::launch {

/// A host has been silent for the timeout.
struct HostLost : Error {
  using Error::Error;
};

/// The login works, but the host cannot hold the run's files.
struct NoWorkingDirectory : Error {
  using Error::Error;
};

/// The working directory of an earlier job is gone, or is another run's.
struct NoEarlierDirectory : Error {
  using Error::Error;
};

/// A host, reached by ssh and rsync unless it is this one. It sends heartbeats,
/// so an operation may take any time and still ends if the host vanishes.
/// Operations throw `Error`. They are repeated after a broken connection, so
/// scripts must bear that.
class Connection {
public:
  /// A visit creates no working directory, and enters only the recorded one.
  enum class Purpose : uint8_t { work, visit };

  /// `meanwhile` is called during every wait.
  Connection(std::string name, const RemoteOptions &options,
             const RunDirectory &run, std::function<void()> meanwhile,
             Purpose purpose = Purpose::work);
  ~Connection();

  /// Runs a shell script in the working directory.
  void run(const std::string &script);
  /// The same, and returns the first line that it prints.
  std::string ask(const std::string &script);
  /// The same, and returns all lines, whether or not the script fails. It reads
  /// what the script `source` prints on this host, which may be long.
  Words askLines(const std::string &script, const std::string &source = "");
  /// Returns the command that runs a script on the host, in any directory.
  /// Unless it `isShared`, it does not need this object's connection.
  Words login(const std::string &script, bool isShared = true) const;
  /// Repeats all of `work`, rather than one operation, after a broken
  /// connection.
  void resuming(const std::function<void()> &work);
  /// Refuses a disk without room for `bytes` of `what`. Earlier `copies` in the
  /// working directory count as room.
  void requireRoom(double bytes, const std::string &what,
                   const Words &copies = {});
  /// Copies with rsync, from or to a directory of the host. `local` is
  /// absolute.
  void push(const Words &local, const std::string &remote, Words flags = {});
  void pull(const std::string &remote, const std::string &local,
            Words flags = {});
  bool has(const std::string &path);
  /// Whether the host has the same content at the same absolute path.
  bool hasSame(const std::string &path, const Words &flags);

  /// Returns true if a new heartbeat has come. Connects again if none does.
  bool listen();
  /// Returns how many connections have brought a heartbeat.
  int connections() const { return numConnections; }
  bool isConnected() const { return attempts == 0 && !isLost; }
  /// Lets the timeout begin anew.
  void forgiveSilence() { heard = std::chrono::steady_clock::now(); }
  /// Reads heartbeats. False from the moment that none came for the timeout.
  bool isAlive();
  /// Waits for a new heartbeat, or until the host is lost.
  bool answers();
  /// The names of the checkpoints and requests on the host, as of the last
  /// heartbeat.
  const std::string &checkpoints() const { return listing; }

  /// Ranks append their process ids to the file "pids" in the working
  /// directory.
  bool hasEndedRank() const { return rankHasEnded; }
  /// Sends them a signal, which may be 0, and returns how many there are.
  size_t signalRanks(int number);
  /// Returns true if one of them has a file open whose path matches a pattern
  /// of grep.
  bool hasOpenFile(const std::string &pattern);
  /// Kills them, and what is left of any DetachedProcess.
  void killRanks();

  const std::string name;
  const bool isLocal;
  const bool isCopy;
  /// Returns true if a scheduler that stops the launcher may signal each
  /// process on this host too.
  bool sharesSignals() const { return isLocal || isCopy; }
  const HostFolder folder;
  /// The working directory; absolute.
  std::string directory;
  /// Whether the inputs of the run have been put there.
  bool hasInputs = false;
  /// The destructor runs this script in the working directory, unless the host
  /// is lost.
  std::string farewell;
  /// This is called before the host counts as lost, and may forgive its
  /// silence.
  std::function<void()> onTimeout = [] {};

private:
  Words shell(const std::string &script) const;
  Words rsync(const std::string &remote, Words arguments) const;
  std::string complete(const Words &command);
  std::string tryOnce(const Words &command);
  void connect();
  void startHeartbeat();

  const RemoteOptions &options;
  std::string sourceFile;
  std::function<void()> meanwhile;
  SshMaster ssh;
  std::optional<Process> heartbeat;
  /// The second counts the connections that were begun since the last
  /// heartbeat.
  int numConnections = 0, attempts = 0;
  bool isResuming = false;
  std::chrono::steady_clock::time_point connected, heard;
  std::string listing;
  bool isLost = false, rankHasEnded = false;
};

/// Begins our lines among those of ssh and login scripts.
inline const std::string kReply = "partita-reply:";

/// This flag makes rsync write into the target file itself, so that a large
/// copy can resume after a broken connection.
constexpr char kKeepPartial[] = "--inplace";

/// Returns a shell loop that tests whether each rank of the working directory
/// runs, followed by `action`, such as "&& kill $pid".
std::string forEachRank(const std::string &action);

/// Returns true for a name whose `Connection` would be local.
bool isThisHost(const std::string &name);

/// Returns the IPv4 address of a name, or "".
std::string addressOf(const std::string &name);

/// This script in the working directory of another host runs rsync, Open MPI or
/// a program there, with the libraries that were shipped for them.
constexpr char kRunner[] = "run";

/// Where rank 0 writes checkpoints, in the working directory of its host.
constexpr char kRemoteCheckpoints[] = "outputs/checkpoint";
/// Rank 0 asks the caller of the run here; see runtime/train/loop/CallerLink.h.
constexpr char kRemoteCallbacks[] = "outputs/callback-dir";
/// Where the replicas of DiLoCo keep their state, in each working directory.
constexpr char kRemoteSites[] = "sites";

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_HOSTS_CONNECTION_H
