//===- Launch.h - Who has started this process ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_LAUNCH_H
#define PARTITA_RUNTIME_BASE_LAUNCH_H

#include <optional>
#include <string>
#include <vector>

namespace partita {

/// While this variable is set, a scheduler's variables do not count. It is
/// "off", or the directory through which the joined copies are reached.
constexpr char kCopiesVariable[] = "PARTITA_COPIES";

/// Only copies with the same secret in this variable join each other.
constexpr char kJobKeyVariable[] = "PARTITA_JOB_KEY";

/// What a launcher tells a process through its environment, before MPI is
/// initialised.
struct Launch {
  /// This is "mpirun", "srun", "torchrun" or "the scheduler".
  std::string launcher;
  /// This is -1 if the process is one of several, and is not told which.
  int rank = 0;
  /// 0 where only MPI can tell.
  int size = 0;
  /// Whether the launcher gives MPI a way to find the other processes.
  bool isJoinable = true;
  /// One of these names reaches the host of rank 0, most likely the first.
  /// mpirun tells none.
  std::vector<std::string> firstHost = {};
  /// This text is the same in all processes, and tells their job from others.
  std::string job = {};
  bool isOnOneHost = false;
  /// If set, `job` differs between the attempts of a job that is restarted.
  bool identifiesAttempt = false;
  /// This says why the variables do not suffice to find the others, or is "".
  std::string fault = {};

  /// As "srun -n 4".
  std::string command(int ranks) const;
  /// Why the processes cannot form one job, or "". `joined` is the size that
  /// MPI has found: a library that does not understand the launcher makes each
  /// process a job of its own.
  std::string obstacle(std::optional<int> joined = std::nullopt) const;
};

/// Nothing for a process that stands alone, as a batch script or the only task
/// of srun does.
std::optional<Launch> detectLaunch();

/// Removes the variables by which a child, or its Open MPI, would take itself
/// for a task of the scheduler, and the job's key.
void forgetScheduler();

/// Returns the number of nodes that Slurm has given to a batch script, or 0 for
/// a process that it has not started in that way.
int nodesOfBatchScript();

/// The cores that Slurm has reserved for this process, if it says so.
std::optional<int> coresOfTask();

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_LAUNCH_H
