//===- HostShare.h - What a rank may use of its host ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_BASE_HOSTSHARE_H
#define PARTITA_RUNTIME_BASE_HOSTSHARE_H

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace partita {

std::string hostName();

/// A launcher says in this variable how many cores the ranks of a host share.
constexpr char kHostCoresVariable[] = "PARTITA_HOST_CORES";

/// Returns how many cores' time the control groups of this process allow, if
/// they limit it. `root` stands for the root of the file system.
std::optional<int> cpuQuota(const std::string &root = "");

/// Returns the cores that all ranks of the job on this machine may keep busy.
int usableCores();

/// The cores that this process is bound to or that Slurm has reserved for it;
/// nothing if it may use the whole machine.
std::optional<int> coresOfProcess();

/// Threads for each rank. The ranks of a process divide its own cores, if it
/// has any; else the ranks of a machine divide all.
int threadsPerRank(int ranksOnMachine, int ranksInProcess = 1);

/// A figure from a line such as "VmHWM: 12 kB".
std::optional<std::int64_t> kernelBytes(const char *path, std::string_view key);

/// The tightest memory limit of the control groups that this process is in.
struct MemoryLimit {
  std::int64_t bytes = INT64_MAX;
  /// The processes of this group share it.
  std::string group;
};
MemoryLimit memoryLimit();

/// What the control groups of this process can still give it: the least that
/// any has left below its limit, where cached files count as free. `root`
/// stands for the root of the file system.
MemoryLimit memoryRoom(const std::string &root = "");

} // namespace partita

#endif // PARTITA_RUNTIME_BASE_HOSTSHARE_H
