//===- JobFault.h - What ranks on GPUs report of a failure ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// After a job on GPUs has failed, the launcher picks one cause, which decides
// what the restart turns off. Its input is the lines of JSON that the ranks
// have written through runtime/train/job/FaultReport.h. There are two kinds:
//
//   {"rank":0,"cause":"link","steps":0,"message":"..."}
//   {"rank":1,"cause":"route","route":"conv-cudnn","steps":0}
//
// A line with a message reports an error. A line without one announces risky
// work, here the check of a route, which is one of several implementations of a
// kernel. The cause "other" announces that such work has succeeded. A rank's
// last announcement counts as a fault only if the job has crashed.
//
// Of several faults, "memory" wins. Next come all causes but "graph" and
// "link", then "graph" (a CUDA graph), and last "link". Among equals, a fault
// that names a route wins, and then the earliest error. So if the job above has
// crashed, its fault is the route conv-cudnn, and otherwise the link.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_LAUNCHER_JOBS_JOBFAULT_H
#define PARTITA_TOOLS_LAUNCHER_JOBS_JOBFAULT_H

#include "runtime/base/Fallbacks.h"
#include "tools/launcher/Jobs/Process.h"

namespace partita::launch {

/// The reason why a job on GPUs has failed.
struct JobFault {
  Cause cause = Cause::other;
  /// If the cause is `Cause::route`, this names the kernel route that has
  /// failed. It is "" if no other route can replace that one.
  std::string route;
  std::string message;
  /// The steps that the reporting rank had completed since this job started.
  int64_t steps = 0;

  /// One rank's report that its GPU has run out of memory. It says how much
  /// room there was for the arena, the block that holds all of the rank's
  /// tensors.
  struct MemoryShortage {
    size_t rank;
    /// The size of the largest arena that would have fitted.
    double bytes;
    /// True if the arena was allocated, and a later allocation has failed.
    bool hadArena;
  };
  /// The out-of-memory reports of all ranks.
  std::vector<MemoryShortage> shortages;
  /// True if the watchdog has ended the job, which may only have been slow.
  bool hasTimedOut = false;
};

/// Returns the fault that best explains the end of a job. Returns nothing if
/// `lines` show no fault, if the job has succeeded, or if a signal other than
/// SIGSEGV, SIGABRT or SIGFPE has ended it.
std::optional<JobFault> findFault(const Words &lines, int exitCode);

} // namespace partita::launch

#endif // PARTITA_TOOLS_LAUNCHER_JOBS_JOBFAULT_H
