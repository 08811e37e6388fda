//===- FaultReport.h - Why a rank on a GPU has failed -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A GPU reports a fault only at some later call, so the call that fails seldom
// shows which feature to turn off. A better clue is what the rank was doing for
// the first time: checking its links, checking a route (one of several
// implementations of a kernel), or replaying a new CUDA graph. A rank records
// such work as its suspect, and an error of its GPU or a deadlock is blamed on
// the suspect.
//
// For each failure, the launcher gets one line of JSON in the file of
// $PARTITA_FAULT_REPORT:
//
//   {"rank":1,"cause":"route","route":"conv-cudnn","steps":0,"message":"..."}
//
// The line of a deadlock also has "timed_out":true.
//
// A library may also crash the process, which then cannot write that line. So a
// rank also writes a line without a message whenever its suspect changes. The
// cause "other" there means that the suspected work has succeeded:
//
//   {"rank":1,"cause":"link","steps":0}
//   {"rank":1,"cause":"other","steps":0}
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_JOB_FAULTREPORT_H
#define PARTITA_RUNTIME_TRAIN_JOB_FAULTREPORT_H

#include "base/Fallbacks.h"

#include <cstdlib>
#include <map>
#include <mutex>

namespace partita {

/// The ranks of a process share one of these. Any thread may call it.
class FaultReport {
public:
  /// If `isForGpus` is false, nothing is recorded or written.
  FaultReport(bool isForGpus, bool usesNccl)
      : isForGpus(isForGpus), usesNccl(usesNccl) {}

  /// Records that the rank begins work whose failure would have this cause. For
  /// `Cause::route`, `route` is the route being checked, or null if no other
  /// route can replace it.
  void suspect(int rank, Cause cause, const RouteInfo *route = nullptr);
  /// Ends the suspicion, because the work named in `suspect` has succeeded.
  void acquit(int rank) { suspect(rank, Cause::other); }
  /// Counts a finished step. A suspicion ends after `kStepsOfProof` steps.
  void noteStep(int rank);

  struct Diagnosis {
    Cause cause;
    /// The error, followed by the switches that may avoid it.
    std::string message;
  };
  /// Finds the cause of a rank's error, and tells the launcher. An error that
  /// `isTimeOut` may only show that the work is slow.
  Diagnosis diagnose(int rank, const std::exception &error,
                     bool isTimeOut = false);

  /// Returns the factor by which the watchdog waits longer at present.
  int patience();

private:
  struct History {
    /// This counts the steps of this job, not those before it resumed.
    std::int64_t steps = 0;
    Cause suspect = Cause::other;
    const RouteInfo *route = nullptr;
    /// The steps that were done when the suspicion began.
    std::int64_t suspectedAt = 0;
  };

  static Cause blame(const History &history, const GpuError &error);
  std::string adviceFor(Cause cause, const RouteInfo *route) const;

  const bool isForGpus, usesNccl;
  const bool isSlowStart = std::getenv(kSlowStartVariable) != nullptr;
  std::mutex mutex;
  std::map<int, History> ranks;
};

} // namespace partita

#endif // PARTITA_RUNTIME_TRAIN_JOB_FAULTREPORT_H
