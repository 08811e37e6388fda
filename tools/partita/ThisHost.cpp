//===- ThisHost.cpp - This host as a machine file -------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "ThisHost.h"
#include "passes/Analysis/Cost/Machine.h"
#include "llvm/Support/FormatVariadic.h"
#include "llvm/Support/MemoryBuffer.h"
#include "llvm/Support/Threading.h"
#include <thread>

using namespace partita;
using namespace partita::driver;
using llvm::StringRef;

namespace {

/// The value of the first line "NAME : VALUE".
StringRef valueOf(StringRef text, StringRef name) {
  while (!text.empty()) {
    auto [line, rest] = text.split('\n');
    auto [key, value] = line.split(':');
    if (key.trim() == name)
      return value.trim();
    text = rest;
  }
  return "";
}

/// Files in /proc have no size before they are read.
std::string contentOf(const char *path) {
  auto buffer = llvm::MemoryBuffer::getFileAsStream(path);
  return buffer ? (*buffer)->getBuffer().str() : "";
}

} // namespace

HostFacts partita::driver::readHostFacts(const std::string &cpuInfo,
                                         const std::string &memInfo) {
  HostFacts facts;
  facts.processor = valueOf(cpuInfo, "model name").str();
  double megahertz = 0;
  if (!valueOf(cpuInfo, "cpu MHz").getAsDouble(megahertz))
    facts.hertz = 1e6 * megahertz;
  std::string flags = " " + valueOf(cpuInfo, "flags").str() + " ";
  auto has = [&](StringRef flag) {
    return StringRef(flags).contains((" " + flag + " ").str());
  };
  facts.lanes = has("avx512f") ? 16 : has("avx2") ? 8 : 4;
  facts.isFused = has("fma");
  double kilobytes = 0;
  StringRef memory = valueOf(memInfo, "MemTotal").split(' ').first;
  if (!memory.getAsDouble(kilobytes))
    facts.memory = 1024 * kilobytes;
  return facts;
}

std::string partita::driver::machineFileOf(const HostFacts &facts, int cores) {
  // What cores of desktops and servers have had since about 2013.
  constexpr int kUnits = 2;
  int atOnce = facts.isFused ? 2 : 1;
  double flops = facts.hertz * facts.lanes * atOnce * kUnits;
  return llvm::formatv(
             "# {0}\n"
             "# Nominal figures, which compare plans; partita profile "
             "measures.\n"
             "name: this host\n"
             "groups:\n"
             "  - nodes: 1\n"
             "    devices: {1}\n"
             "    kind: host-core\n"
             "    cores: {1}\n"
             "    memory: {2:F2} GB      # a core's part of what there is\n"
             "    flops: {3:F1} G        # {4:F2} GHz, {5} units of {6} numbers"
             "{7}\n"
             "    bandwidth: {8:F0} GB/s  # as of cpu-core\n"
             "links:\n"
             "  inside: memory\n",
             facts.processor, cores, facts.memory / cores / 1e9, flops / 1e9,
             facts.hertz / 1e9, kUnits, facts.lanes,
             facts.isFused ? ", fused" : "",
             cost::findDeviceKind("cpu-core")->bandwidth / 1e9)
      .str();
}

std::string partita::driver::machineFileOfThisHost() {
  HostFacts facts =
      readHostFacts(contentOf("/proc/cpuinfo"), contentOf("/proc/meminfo"));
  if (facts.hertz <= 0 || facts.memory <= 0)
    return "";
  int cores = llvm::get_physical_cores();
  if (cores < 1)
    cores = int(std::max(1u, std::thread::hardware_concurrency()));
  return machineFileOf(facts, cores);
}
