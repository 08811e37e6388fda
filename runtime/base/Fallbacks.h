//===- Fallbacks.h - What a failed start on GPUs gives up -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A first run on a machine may meet a link, a library or a driver that does not
// work as it should. A fallback turns off one feature, such as InfiniBand or
// CUDA graphs, by a flag or by environment variables. The table below lists the
// fallbacks for each cause of a failure. partita train applies one more with
// each restart, and a program that is run by hand suggests them in its error.
// Tools include this header for its constants.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_FALLBACKS_H
#define PARTITA_RUNTIME_BASE_FALLBACKS_H

#include "base/Cause.h"
#include "base/Routes.h"

namespace partita {

struct Fallback {
  /// The fallback may help after a failure with this cause.
  Cause cause;
  /// Stored files rely on this name.
  const char *name;
  /// The feature that is turned off, and what that costs. Messages print them
  /// as "does without GIVEN_UP, so that COST".
  const char *givenUp, *cost;
  /// The environment variables that the fallback sets. An unused element has a
  /// null name.
  struct Variable {
    const char *name = nullptr, *value = nullptr;
  } variables[2] = {};
  /// The program's flag that the fallback sets, with its value, or null.
  const char *flag = nullptr, *flagValue = nullptr;

  /// Returns its variables or its flag, as a user would type them.
  std::string switches() const {
    std::string text = flag ? std::string(flag) + " " + flagValue : "";
    for (const Variable &each : variables)
      if (each.name)
        text += (text.empty() ? "" : " ") + std::string(each.name) + "=" +
                each.value;
    return text;
  }
};

/// The name of the fallback that turns off NVLS, in which NVLink switches
/// compute the sums of collectives. Only Hopper and data center Blackwell GPUs
/// have NVLS.
inline constexpr char kNvlsFallback[] = "nvls";

/// The rows of a cause are tried in their order. Two rows are completed at run
/// time. "arena" sets no switch, since the launcher compiles a plan for less
/// memory. "route" avoids the implementation of a kernel that has failed, so
/// the name of that route becomes the value of its variable.
inline constexpr Fallback kFallbacks[] = {
    {Cause::link,
     kNvlsFallback,
     "NVLS",
     "the NVLink switches add up no sums, and an all-reduce is somewhat slower",
     {{"NCCL_NVLS_ENABLE", "0"}}},
    {Cause::link,
     "peer-access",
     "peer access and NVLS",
     "the GPUs of a host exchange data through its memory, which is slower, "
     "and many times so if they have NVLink",
     {{"NCCL_P2P_DISABLE", "1"}, {"NCCL_NVLS_ENABLE", "0"}}},
    {Cause::link,
     "infiniband",
     "InfiniBand",
     "hosts exchange data over TCP, which is several times slower",
     // A network plugin, such as HPC-X's, ignores the first variable.
     {{"NCCL_IB_DISABLE", "1"}, {"NCCL_NET", "Socket"}}},
    {Cause::link,
     "nccl",
     "NCCL",
     "all data passes through the hosts' memory, and no step is a CUDA graph",
     {},
     "--channel",
     "mpi"},
    {Cause::memory, "arena", "a part of the arena",
     "the plan may need smaller micro-batches or more recomputation"},
    {Cause::graph,
     "graphs",
     "CUDA graphs",
     "each kernel is launched by itself, which slows short steps down",
     {},
     "--graphs",
     "off"},
    {Cause::route,
     "route",
     "the route ",
     "slower kernels take its place",
     {{kAvoidRoutesVariable, ""}}}};

/// The launcher lists the fallbacks that are in effect in this variable, one on
/// each line. The program copies these lines into its metrics.
inline constexpr char kFallbacksVariable[] = "PARTITA_FALLBACKS";

/// The launcher sets this variable after a start has timed out. The watchdog
/// then waits `kPatience` times as long, until the job has proved to work.
inline constexpr char kSlowStartVariable[] = "PARTITA_SLOW_START";
inline constexpr int kPatience = 4;

/// Ranks on GPUs append their failures to the file that this variable names;
/// see train/job/FaultReport.h.
inline constexpr char kFaultReportVariable[] = "PARTITA_FAULT_REPORT";

/// A job or a CUDA graph that has completed this many steps is assumed to work.
/// A later failure counts as an accident, such as a lost host.
inline constexpr int kStepsOfProof = 8;

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_FALLBACKS_H
