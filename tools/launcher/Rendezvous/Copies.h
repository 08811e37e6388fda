//===- Copies.h - Makes one job of the copies of a command ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A scheduler starts a copy of a command on each node or for each GPU, and
// gives no ssh. Copy 0 is the leader and does the work. The others follow: they
// run the commands that it would otherwise send by ssh. So a host with a copy
// is an ordinary host to the launcher, whose --ssh is partita-rsh.
//
// No exception leaves this header's functions.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_COPIES_H
#define PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_COPIES_H

#include "runtime/base/Launch.h"
#include "tools/launcher/Jobs/Process.h"
#include "tools/launcher/Run/Training.h"
#include <chrono>

namespace partita::copies {

struct Request {
  Launch launch;
  /// All copies must have the same of these texts, such as "--lr=0.1".
  launch::Words options;
  /// A copy that has joined is lost after so many seconds of silence.
  double timeout;
  /// See RemoteOptions.
  bool trustsNetwork;
  std::chrono::steady_clock::time_point started =
      std::chrono::steady_clock::now();

  /// Copies may start far apart, as when each node first pulls an image.
  double secondsToJoin() const { return 5 * timeout; }
};

/// This is what the leader does for all copies.
class Work {
public:
  virtual ~Work() = default;
  /// Gets the directory for kCopiesVariable, once all copies have joined.
  virtual void start(const std::string &directory) = 0;
  /// Returns the exit code once the work has ended, or -1 if it has vanished.
  virtual std::optional<int> poll() = 0;
  /// Asks it to save and end.
  virtual void stop() = 0;
};

struct Outcome {
  int exitCode;
  /// This is "" if the work itself has said all.
  std::string error = {};
};

/// Joins the other copies, and returns when the leader's work has ended.
Outcome takePart(const Request &request, Work &work);

/// Returns true in the work of a leader, and in what that has started.
bool haveJoined();

/// Gives a training the hosts of the copies that have joined, if
/// kCopiesVariable names any. Returns why it cannot use them, or "".
std::string useJoinedHosts(launch::Training &training);

} // namespace partita::copies

#endif // PARTITA_TOOLS_LAUNCHER_RENDEZVOUS_COPIES_H
