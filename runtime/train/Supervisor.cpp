//===- Supervisor.cpp - How the ranks of a process end --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/Supervisor.h"

#include "base/HostShare.h"
#include "text/ErrorReport.h"
#include "text/Quantity.h"

#include "train/job/Outputs.h"
#include "train/job/Vote.h"

#include <future>
#include <new>
#include <unistd.h>

using namespace partita;

void Supervisor::print(int rank, const std::string &message) const {
  std::fflush(stdout);
  std::string who = rank < 0 || job.program.ranks() == 1
                        ? ""
                        : job.program.nameOf(rank) + ": ";
  std::fprintf(stderr, "%s: error: %s%s\n", executable.c_str(), who.c_str(),
               message.c_str());
  reportToCaller(who + message);
}

void Supervisor::printFailure() const {
  if (cause != Cause::pause)
    print(failure.rank(), failure.message());
}

void Supervisor::reportBusError() {
  print(-1, "a file of " + (job.plan ? job.training : job.evaluation).name +
                " or another input can no longer be read (SIGBUS); do not "
                "overwrite data during a run, and check the disk");
  job.rescue();
}

int Supervisor::conclude(bool isFirst) const {
  // mpirun would blame this site, and the launcher misses the status anyway.
  if (hasLostSites)
    return 0;
  bool hasFailed = failure.raised() && cause != Cause::pause;
  int code = hasFailed ? 1 : signal ? 128 + signal : 0;
  if (isFirst && !halted && !job.options.status.empty())
    writeStatus(std::filesystem::path(statusFolder.get()) /
                    std::filesystem::path(job.options.status).filename(),
                {code, stepsDone, job.savedStep,
                 failure.raised() ? std::optional(cause.load()) : std::nullopt,
                 failure.message(), job.findings});
  return code;
}

void Supervisor::raise(int rank, const std::exception &error) {
  // An error that all ranks have agreed on is no fault of a GPU.
  const FaultReport::Diagnosis found =
      rank < 0 ? FaultReport::Diagnosis{causeOf(error), error.what()}
               : job.faults.diagnose(rank, error);
  std::lock_guard<std::mutex> lock(mutex);
  if (!failure.raised())
    cause = found.cause;
  failure.raise(rank, found.message);
}

void Supervisor::noteException(int rank) {
  try {
    throw;
  } catch (const JobEnded &) {
    // The rank that failed has told `failure`, perhaps from another thread.
    if (rank >= 0 && rank == failure.rank())
      job.faults.diagnose(rank, Error(failure.message()));
  } catch (const SitesLost &error) {
    halted = hasLostSites = true;
    failure.raise(-1, error.what());
  } catch (const AgreedError &error) {
    raise(-1, error);
  } catch (const std::bad_alloc &) {
    raise(rank, Error("no memory left on the host; compile for more ranks or "
                      "for a smaller batch"));
  } catch (const std::exception &error) {
    raise(rank, error);
  }
}

void Supervisor::endProcess() const {
  if (!job.oneProcess)
    job.backend.processes->abort(1);
  _exit(1);
}

void Supervisor::limitJoining(double seconds,
                              const std::function<void()> &join) const {
  std::promise<void> joined;
  auto timer = std::async(std::launch::async, [&, done = joined.get_future()] {
    if (seconds == 0 || done.wait_for(std::chrono::duration<double>(seconds)) ==
                            std::future_status::ready)
      return;
    print(-1, "the ranks did not connect within " + formatSeconds(seconds) +
                  ", as seen from host " + hostName() +
                  "; open TCP ports between the hosts, or choose the network "
                  "with OMPI_MCA_btl_tcp_if_include=INTERFACE. --watchdog "
                  "SECONDS changes how long is waited");
    _exit(1);
  });
  // Destroying the promise ends the timer, after an exception too.
  std::promise<void> untilJoined = std::move(joined);
  join();
}

void Supervisor::limitEnding() {
  constexpr auto kGrace = std::chrono::seconds(6);
  std::lock_guard<std::mutex> starting(mutex);
  if (limiter.joinable())
    return;
  limiter = std::thread([this, kGrace] {
    std::unique_lock<std::mutex> lock(mutex);
    if (allStopped.wait_for(lock, kGrace, [this] { return isOver; }))
      return;
    print(failure.rank(),
          failure.message() + ". The GPU did not stop after that");
    endProcess();
  });
}

void Supervisor::liftLimit() {
  {
    std::lock_guard<std::mutex> lock(mutex);
    isOver = true;
  }
  allStopped.notify_all();
  if (limiter.joinable())
    limiter.join();
}

void Supervisor::awaitOthers() {
  std::unique_lock<std::mutex> lock(mutex);
  --running;
  allStopped.notify_all();
  allStopped.wait(lock, [this] { return running == 0; });
}

std::unique_ptr<Watchdog>
Supervisor::startWatchdog(const std::vector<RankLog *> &logs,
                          std::unique_ptr<Beacon> beacon) {
  if (job.options.watchdog == 0)
    return nullptr;
  return std::make_unique<Watchdog>(
      job.options.watchdog, logs, job.program.ranks(), std::move(beacon),
      /*hasLauncher=*/!job.oneProcess,
      [this, logs](const Watchdog::Halt &halt) {
        job.rescue();
        endHalted(halt, logs);
      },
      [this] { return job.sites && job.sites->endpoint.isCutOff(); },
      [this] { return job.faults.patience(); });
}

void Supervisor::endHalted(const Watchdog::Halt &halt,
                           const std::vector<RankLog *> &logs) {
  std::string text = halt.text + ". --watchdog SECONDS changes how long is "
                                 "waited, 0 means for ever";
  if (halt.isDeadlock)
    text = job.faults
               .diagnose(logs.front()->rank,
                         GpuError(text, job.program.ranks() > 1 ? Cause::link
                                                                : Cause::other),
                         /*isTimeOut=*/true)
               .message;
  if (job.oneProcess) {
    halted = true;
    failure.raise(-1, text);
    // Ranks look at the failure wherever they wait for each other; elsewhere
    // they have to be left behind.
    constexpr auto kGrace = std::chrono::seconds(5);
    std::unique_lock<std::mutex> lock(mutex);
    if (allStopped.wait_for(lock, kGrace, [this] { return running == 0; }))
      return;
  }
  print(-1, text);
  leaveCalls(logs);
  if (job.sites) {
    // If the fault is at another site, this one can still save its work.
    job.sites->endpoint.sever();
    std::unique_lock<std::mutex> lock(mutex);
    do
      if (allStopped.wait_for(
              lock, std::chrono::duration<double>(job.options.watchdog),
              [this] { return running == 0; }))
        return;
    while (logs.front()->status().activity == Activity::files);
  }
  endProcess();
}

void Supervisor::leaveCalls(const std::vector<RankLog *> &logs) const {
  std::string names;
  for (const RankLog *log : logs)
    if (writeCalls(*log) && names.size() < 200)
      names += (names.empty() ? "" : ", ") + callFileOf(log->rank);
  if (!names.empty())
    std::fprintf(stderr, "%s: the last collectives are listed in %s%s\n",
                 executable.c_str(), names.c_str(),
                 !job.oneProcess && job.program.ranks() > 1
                     ? " and, where there was time, in those of other ranks"
                     : "");
}
