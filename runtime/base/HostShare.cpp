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

int partita::threadsPerRank(int ranksOnMachine, int ranksInProcess) {
  if (std::optional<int> own = coresOfProcess())
    return std::max(1, *own / ranksInProcess);
  int all = static_cast<int>(std::thread::hardware_concurrency());
  return std::max(1, all / ranksOnMachine);
}

std::optional<std::int64_t> partita::kernelBytes(const char *path,
                                                 std::string_view key) {
  std::ifstream lines(path);
  for (std::string line; std::getline(lines, line);)
    if (line.rfind(key, 0) == 0)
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

static MemoryLimit tightestLimit(const std::string &root, bool countsUse) {
  MemoryLimit tightest;
  std::ifstream lines(root + "/proc/self/cgroup");
  // "0::/PATH" in version 2, "ID:memory:/PATH" in version 1.
  for (std::string line; std::getline(lines, line);) {
    bool isUnified = line.rfind("0::", 0) == 0;
    if (!isUnified && line.find(":memory:") == std::string::npos)
      continue;
    std::string top =
        root + (isUnified ? "/sys/fs/cgroup" : "/sys/fs/cgroup/memory");
    std::string group = line.substr(std::min(line.find('/'), line.size()));
    for (;; group.erase(group.rfind('/'))) {
      std::optional<std::int64_t> bytes = numberIn(
          top + group + (isUnified ? "/memory.max" : "/memory.limit_in_bytes"));
      if (bytes && countsUse)
        *bytes -= std::min(*bytes, usedBytes(top + group, isUnified));
      if (bytes && *bytes < tightest.bytes)
        tightest = {*bytes, group};
      if (group.empty())
        break;
    }
  }
  return tightest;
}

MemoryLimit partita::memoryLimit() {
  return tightestLimit("", /*countsUse=*/false);
}

MemoryLimit partita::memoryRoom(const std::string &root) {
  return tightestLimit(root, /*countsUse=*/true);
}
