//===- Settings.cpp - What the environment asks for -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Settings.h.
//
//===----------------------------------------------------------------------===//

#include "Settings.h"

#include "Fault.h"

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <sstream>
#include <string>
#include <thread>

using namespace emulation;

/// The variable's value as a number of [low, high].
static std::uint64_t numberOf(const char *name, std::uint64_t otherwise,
                              std::uint64_t low, std::uint64_t high) {
  const char *text = std::getenv(name);
  if (!text)
    return otherwise;
  char *end = nullptr;
  errno = 0;
  unsigned long long value = std::strtoull(text, &end, 10);
  if (*text < '0' || *text > '9' || *end || errno || value < low ||
      value > high)
    fault("the environment", std::string("found ") + name + "='" + text +
                                 "', expected a whole number from " +
                                 std::to_string(low) + " to " +
                                 std::to_string(high));
  return value;
}

/// The place of the variable's value among `choices`; -1 without a value.
static int choiceOf(const char *name,
                    std::initializer_list<const char *> choices) {
  const char *text = std::getenv(name);
  if (!text)
    return -1;
  std::string expected;
  int place = 0;
  for (const char *choice : choices) {
    if (std::strcmp(text, choice) == 0)
      return place;
    expected += (place++ ? " or " : "") + std::string(choice);
  }
  fault("the environment",
        std::string("found ") + name + "='" + text + "', expected " + expected);
}

/// Whether the variable has the second of two values; the first is the default.
static bool isSecond(const char *name, const char *first, const char *second) {
  return choiceOf(name, {first, second}) == 1;
}

static std::string textOf(const char *name) {
  const char *text = std::getenv(name);
  return text ? text : "";
}

/// A broken link does no harm once NCCL's own variable has switched it off.
static void readLinks(Settings &read) {
  const bool usesPeers = textOf("NCCL_P2P_DISABLE") != "1";
  std::istringstream links(textOf("PARTITA_EMULATION_BROKEN"));
  for (std::string link; std::getline(links, link, ',');)
    if (link == "peers")
      read.peersHang = usesPeers;
    else if (link == "peer-data")
      read.peersCorrupt = usesPeers;
    else if (link == "nvls")
      read.nvlsFails = textOf("NCCL_NVLS_ENABLE") != "0";
    else if (link == "infiniband")
      read.infinibandFails = textOf("NCCL_NET") != "Socket";
    else if (link == "graphs")
      read.graphCallsHang = true;
    else
      fault("the environment",
            "found '" + link +
                "' in PARTITA_EMULATION_BROKEN, expected peers, peer-data, "
                "nvls, infiniband or graphs");
  read.connectionBytes = usesPeers ? numberOf("PARTITA_EMULATION_NCCL_BYTES",
                                              read.connectionBytes, 0, SIZE_MAX)
                                   : 0;
}

static Settings read() {
  Settings read;
  read.devices = static_cast<int>(numberOf(
      "PARTITA_EMULATION_DEVICES", read.devices, 0, Settings::kMostDevices));
  read.architecture = static_cast<int>(
      numberOf("PARTITA_EMULATION_ARCH", read.architecture, 50, 129));
  read.cudnnVersion = numberOf("PARTITA_EMULATION_CUDNN_VERSION",
                               read.cudnnVersion, 90000, 99999);
  read.memory = numberOf("PARTITA_EMULATION_MEMORY", read.memory, 1,
                         std::uint64_t(1) << 46);
  read.pinnedMemory =
      numberOf("PARTITA_EMULATION_PINNED", read.pinnedMemory, 0, SIZE_MAX);
  read.seed = numberOf("PARTITA_EMULATION_SEED", read.seed, 0, ~0ull);
  read.patience = std::chrono::milliseconds(
      numberOf("PARTITA_EMULATION_PATIENCE", read.patience.count(), 1,
               std::uint64_t(86400) * 1000));
  read.closesMemory = isSecond("PARTITA_EMULATION_CLOSED", "0", "1");
  read.usesHostMemory = isSecond("PARTITA_EMULATION_HOST", "0", "1");
  read.hasDeterministicConvolution =
      !isSecond("PARTITA_EMULATION_CUDNN", "deterministic", "nondeterministic");
  read.hasEpilogues =
      !isSecond("PARTITA_EMULATION_CUBLASLT", "epilogues", "plain");
  read.seesItself = isSecond("PARTITA_EMULATION_SELF", "0", "1");
  read.failingCall = textOf("PARTITA_EMULATION_FAIL");
  read.droppedWork = textOf("PARTITA_EMULATION_DROP");
  read.crashingWork = textOf("PARTITA_EMULATION_CRASH");
  read.abortingWork = textOf("PARTITA_EMULATION_ABORT");
  read.wrongEngine = std::int64_t(
      numberOf("PARTITA_EMULATION_WRONG", read.wrongEngine, 0, 99));
  read.slowEngine =
      std::int64_t(numberOf("PARTITA_EMULATION_SLOW", read.slowEngine, 0, 99));
  read.failsFrom =
      Settings::Stage(std::max(0, choiceOf("PARTITA_EMULATION_FAIL_FROM",
                                           {"first", "capture", "replay"})));
  read.stall = Settings::Stall(
      1 + choiceOf("PARTITA_EMULATION_STALL", {"init", "connect"}));
  read.slowStart = std::chrono::milliseconds(
      numberOf("PARTITA_EMULATION_SLOW_START", 0, 0, 600'000));
  readLinks(read);
  if (read.peersHang && read.stall == Settings::Stall::none)
    read.stall = Settings::Stall::connect;
  if (const char *file = std::getenv("PARTITA_EMULATION_LAUNCHED"))
    read.launchedFile = file;
  read.firstDevice =
      int(numberOf("PARTITA_EMULATION_FIRST", 0, 0, Settings::kMostDevices));
  read.tellsIdleness = isSecond("PARTITA_EMULATION_IDLE", "0", "1");
  return read;
}

const Settings &emulation::settings() {
  static const Settings values = read();
  return values;
}

void emulation::dawdle(Random &random) {
  if (settings().seed == 0)
    return;
  std::uint64_t draw = random.below(64);
  if (draw == 0)
    std::this_thread::sleep_for(std::chrono::microseconds(random.below(3000)));
  else if (draw < 16)
    std::this_thread::sleep_for(std::chrono::microseconds(random.below(60)));
  else if (draw < 32)
    std::this_thread::yield();
}
