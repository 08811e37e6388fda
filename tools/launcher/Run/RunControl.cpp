//===- RunControl.cpp - Asks a run for its state, or stops it -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "tools/launcher/Run/RunControl.h"
#include "runtime/base/Signals.h"
#include "runtime/io/File.h"
#include "runtime/io/Json.h"
#include "tools/launcher/Jobs/EarlierJob.h"
#include "tools/launcher/Run/Privacy.h"
#include "llvm/ADT/StringExtras.h"
#include <nlohmann/json.hpp>

namespace partita::launch {

static std::string textIn(const std::string &run, const char *name) {
  std::string path = joinPath(run, name);
  return fileExists(path) ? std::string(MappedFile(path).text()) : "";
}

static void describeProgress(const std::string &run,
                             const RemoteOptions &remote) {
  if (int64_t step = lastStepIn(textIn(run, run_files::kMetrics)))
    remote.say("metrics", "up to step " + std::to_string(step));
  std::optional<SavedWeights> result = findResult(run);
  remote.say("saved", result ? result->describe() + " in " + result->path
                             : "nothing yet");
}

static void describeEnd(const std::string &run, const RemoteOptions &remote) {
  Json status;
  if (parseJson(textIn(run, run_files::kStatus), status))
    return remote.say("idle",
                      "no job is running, and none has said how it ended");
  std::string message = stringOrEmpty(memberOf(status, "message"));
  remote.say(
      stringOrEmpty(memberOf(status, "outcome")),
      "after step " +
          std::to_string(integerOf(memberOf(status, "step")).value_or(0)) +
          (message.empty() ? "" : ": " + message));
}

/// Calls `visit` if a job has outlived its launcher. Returns true if that was
/// the run's last job.
static bool withEarlierJob(
    const std::string &run, RemoteOptions remote,
    llvm::function_ref<void(EarlierJob &, const JobRecord &)> visit) {
  std::optional<JobRecord> record = JobRecord::read(run);
  if (!record || !record->isOpen)
    return false;
  if (remote.ssh.empty()) {
    for (const std::string &path : {run, joinPath(run, run_files::kPrivate),
                                    RunDirectory::jobRecordOf(run)})
      refuseForeign(path, "its job may still be running, so let that account "
                          "repeat the command, or give your own --ssh");
    remote.ssh = record->ssh;
  }
  RunDirectory directory(run);
  EarlierJob job(*record, directory, remote);
  if (!job.hasHosts())
    return false;
  visit(job, *record);
  if (!job.unreachable.empty() && !record->isSuperseded)
    throw Error(llvm::join(job.unreachable, "; "));
  for (const std::string &host : job.unreachable)
    remote.say("note", host);
  return !record->isSuperseded;
}

static llvm::Error catching(llvm::function_ref<void()> work) {
  SignalWatch watch;
  try {
    work();
    return llvm::Error::success();
  } catch (const Interrupted &) {
    return llvm::createStringError("interrupted");
  } catch (const std::exception &error) {
    return llvm::createStringError(llvm::Twine(error.what()));
  }
}

llvm::Error describeRun(const std::string &run, RemoteOptions remote) {
  return catching([&] {
    if (std::optional<LockHolder> holder = findLockHolder(run))
      remote.say("running", holder->pid > 0
                                ? "under process " + std::to_string(holder->pid)
                                : "under a process on " + holder->host);
    else if (!withEarlierJob(run, remote,
                             [](EarlierJob &job, auto &) { job.describe(); }))
      describeEnd(run, remote);
    describeProgress(run, remote);
  });
}

llvm::Error stopRun(const std::string &run, RemoteOptions remote) {
  return catching([&] {
    if (std::optional<LockHolder> holder = findLockHolder(run)) {
      if (holder->pid == 0 || kill(holder->pid, SIGTERM) != 0)
        throw Error("'" + run + "' is in use by a process on " + holder->host +
                    " that this one cannot signal; stop it there, or through "
                    "its scheduler");
      remote.say("stopping", "process " + std::to_string(holder->pid));
      for (; findLockHolder(run); sleepBriefly())
        throwIfInterrupted();
    }
    withEarlierJob(run, remote, [](EarlierJob &job, const JobRecord &record) {
      job.takeUp(record.outputs);
    });
    describeEnd(run, remote);
    describeProgress(run, remote);
  });
}

} // namespace partita::launch
