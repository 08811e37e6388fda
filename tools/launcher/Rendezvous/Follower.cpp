//===- Follower.cpp - What the other copies do ----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "runtime/base/Clock.h"
#include "runtime/base/Signals.h"
#include "runtime/io/File.h"
#include "tools/launcher/Rendezvous/Roles.h"
#include "tools/launcher/Rendezvous/Session.h"
#include "tools/launcher/Run/Privacy.h"
#include "llvm/ADT/ScopeExit.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/Support/Path.h"
#include <filesystem>
#include <fstream>
#include <sys/prctl.h>
#include <sys/wait.h>

namespace partita::copies {

namespace fs = std::filesystem;

/// Returns true if any child is left afterwards.
static bool reapChildren() {
  pid_t ended = 0;
  while ((ended = waitpid(-1, nullptr, WNOHANG)) > 0)
    ;
  return ended == 0;
}

/// Ends all that sessions have started, so that no rank keeps its GPU. Orphans
/// become children of this process, and so are found in turn.
static void killDescendants() {
  constexpr double kMostSeconds = 3;
  for (auto start = std::chrono::steady_clock::now();
       reapChildren() && secondsSince(start) < kMostSeconds;
       launch::sleepBriefly()) {
    std::error_code ignored;
    for (const fs::path &process : fs::directory_iterator("/proc", ignored)) {
      std::string line;
      std::getline(std::ifstream(process / "stat"), line);
      // The line is "PID (NAME) STATE PARENT ...".
      llvm::StringRef parent =
          llvm::StringRef(line).rsplit(") ").second.split(' ').second;
      if (pid_t pid = 0; parent.split(' ').first == std::to_string(getpid()) &&
                         llvm::to_integer(process.filename().string(), pid))
        kill(pid, SIGKILL);
    }
  }
}

/// Returns a new cache directory if the user's cannot be written, as in many
/// containers, and else "".
static std::string replaceCache() {
  llvm::SmallString<128> own;
  std::error_code ignored;
  if (std::getenv("HOME") && llvm::sys::path::cache_directory(own))
    fs::create_directories(own.c_str(), ignored);
  llvm::SmallString<128> fresh;
  if (access(own.c_str(), W_OK) == 0 || makeTemporaryFolder("partita", fresh))
    return "";
  setenv("XDG_CACHE_HOME", fresh.c_str(), /*replace=*/1);
  return fresh.c_str();
}

/// Waits for the leader's next message, and passes a signal on to it. Returns
/// nothing once the connection is broken.
static std::optional<Message> awaitMessage(Peer &leader, const Request &request,
                                           bool &hasAskedToStop) {
  for (; !leader.isBroken(); reapChildren()) {
    if (SignalWatch::pending() && !std::exchange(hasAskedToStop, true))
      leader.send({"stop"});
    if (std::optional<Message> message =
            leader.converse(request.timeout, /*seconds=*/0.05)) {
      message->resize(3);
      return message;
    }
  }
  return std::nullopt;
}

static Outcome outcomeOf(const Message &end) {
  int code = kFailure;
  llvm::to_integer(end[1], code);
  return {code, end[2]};
}

Outcome follow(const Request &request) {
  Peer leader;
  bool hasAskedToStop = false;
  std::optional<Message> message;
  // Until the job begins, a new leader may take the place of the first.
  while (!message) {
    leader = findLeader(request);
    message = awaitMessage(leader, request, hasAskedToStop);
  }
  if (message->front() != "begin")
    return outcomeOf(*message);
  if (const std::string &allotment = (*message)[1]; !allotment.empty())
    Allotment::parse(allotment).adopt();
  forgetScheduler();
  setenv(kCopiesVariable, "off", /*replace=*/1);
  setenv(launch::kRshVariable, launch::helperPath("partita-rsh").c_str(),
         /*replace=*/1);
  prctl(PR_SET_CHILD_SUBREAPER, 1);
  auto cleanUp = llvm::make_scope_exit([cache = replaceCache()] {
    killDescendants();
    std::error_code ignored;
    fs::remove_all(cache, ignored);
  });
  while ((message = awaitMessage(leader, request, hasAskedToStop))) {
    if (message->front() == "end")
      return outcomeOf(*message);
    serveSession(leader.otherAddress(), *message);
  }
  return {kFailure, "copy 0 has ended or is cut off, or its node is frozen; "
                    "started again, the job "
                    "resumes from its last checkpoint"};
}

} // namespace partita::copies
