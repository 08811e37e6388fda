//===- HostShare.cpp - What a rank may use of its host --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/HostShare.h"

#include "base/Launch.h"

#include <algorithm>
#include <fstream>
#include <sched.h>
#include <thread>
#include <unistd.h>

using namespace partita;

std::string partita::hostName() {
  char name[256] = "";
  return gethostname(name, sizeof(name) - 1) == 0 ? name : "unknown";
}

std::optional<int> partita::coresOfProcess() {
  std::optional<int> reserved = coresOfTask();
  cpu_set_t bound;
  if (sched_getaffinity(0, sizeof(bound), &bound) != 0)
    return reserved;
  int mine = CPU_COUNT(&bound);
  // A control group may bind all tasks of a job to the same cores.
  if (reserved)
    return std::min(mine, *reserved);
  if (mine < sysconf(_SC_NPROCESSORS_ONLN))
    return mine;
  return std::nullopt;
}

int partita::usableCores() {
  int cores = static_cast<int>(std::thread::hardware_concurrency());
  if (const char *given = std::getenv(kHostCoresVariable))
    cores = std::min(cores, int(std::strtol(given, nullptr, 10)));
  return std::max(1, std::min(cores, cpuQuota().value_or(cores)));
}

int partita::threadsPerRank(int ranksOnMachine, int ranksInProcess) {
  int share = usableCores() / ranksOnMachine;
  std::optional<int> own = coresOfProcess();
  if (!own)
    return std::max(1, share);
  // A quota or a launcher's figure covers all ranks, however they are bound.
  bool isShared = std::getenv(kHostCoresVariable) || cpuQuota();
  return std::max(1, std::min(*own / ranksInProcess, isShared ? share : *own));
}

std::optional<std::int64_t> partita::kernelBytes(const char *path,
                                                 std::string_view key) {
  std::ifstream lines(path);
  for (std::string line; std::getline(lines, line);)
    if (line.starts_with(key))
      return std::strtoll(&line[key.size()], nullptr, 10) * 1024;
  return std::nullopt;
}

static std::optional<std::int64_t> numberIn(const std::string &path) {
  std::ifstream file(path);
  std::int64_t number = 0;
  return file >> number ? std::optional(number) : std::nullopt;
}

/// The bytes of a control group that the kernel cannot take back.
static std::int64_t usedBytes(const std::string &directory, bool isUnified) {
  std::int64_t used =
      numberIn(directory +
               (isUnified ? "/memory.current" : "/memory.usage_in_bytes"))
          .value_or(0);
  std::string prefix = isUnified ? "" : "total_", key;
  std::ifstream figures(directory + "/memory.stat");
  for (std::int64_t bytes = 0; figures >> key >> bytes;)
    if (key == prefix + "active_file" || key == prefix + "inactive_file")
      used -= bytes;
  return std::max<std::int64_t>(used, 0);
}

namespace {
struct ControlGroup {
  std::string name, directory;
  bool isUnified;
};
} // namespace

/// Returns the groups of a controller that contain this process.
static std::vector<ControlGroup> groupsOf(const std::string &controller,
                                          const std::string &root) {
  std::vector<ControlGroup> groups;
  std::ifstream lines(root + "/proc/self/cgroup");
  // "0::/PATH" in version 2, "ID:CONTROLLER,...:/PATH" in version 1.
  for (std::string line; std::getline(lines, line);) {
    bool isUnified = line.starts_with("0::");
    std::string head = line.substr(0, line.find('/')),
                name = line.substr(head.size());
    std::replace(head.begin(), head.end(), ',', ':');
    if (!isUnified && head.find(':' + controller + ':') == std::string::npos)
      continue;
    std::string top =
        root + "/sys/fs/cgroup" + (isUnified ? "" : '/' + controller);
    for (;; name.erase(name.rfind('/'))) {
      groups.push_back({name, top + name, isUnified});
      if (name.empty())
        break;
    }
  }
  return groups;
}

std::optional<int> partita::cpuQuota(const std::string &root) {
  std::optional<int> least;
  for (const ControlGroup &group : groupsOf("cpu", root)) {
    std::int64_t time = 0, period = 0;
    if (group.isUnified) {
      std::ifstream(group.directory + "/cpu.max") >> time >> period;
    } else {
      time = numberIn(group.directory + "/cpu.cfs_quota_us").value_or(0);
      period = numberIn(group.directory + "/cpu.cfs_period_us").value_or(0);
    }
    if (time <= 0 || period <= 0)
      continue;
    // One thread too many would have all of them throttled.
    int cores = int(std::clamp<std::int64_t>(time / period, 1, INT32_MAX));
    least = std::min(cores, least.value_or(cores));
  }
  return least;
}

static MemoryLimit tightestLimit(const std::string &root, bool countsUse) {
  MemoryLimit tightest;
  for (const auto &[name, directory, isUnified] : groupsOf("memory", root)) {
    std::optional<std::int64_t> bytes = numberIn(
        directory + (isUnified ? "/memory.max" : "/memory.limit_in_bytes"));
    if (bytes && countsUse)
      *bytes -= std::min(*bytes, usedBytes(directory, isUnified));
    if (bytes && *bytes < tightest.bytes)
      tightest = {*bytes, name};
  }
  return tightest;
}

MemoryLimit partita::memoryLimit() {
  return tightestLimit("", /*countsUse=*/false);
}

MemoryLimit partita::memoryRoom(const std::string &root) {
  return tightestLimit(root, /*countsUse=*/true);
}
