//===- Host.cpp - The machine that this runs on -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// From Linux's files and POSIX.
//
//===----------------------------------------------------------------------===//

#include "partita/host.h"

#include <algorithm>
#include <fstream>
#include <thread>
#include <unistd.h>

using namespace partita;

/// What follows the colon of the first line that begins with one of the names
/// under which processors of different makers give their product.
static std::string productName() {
  std::ifstream file("/proc/cpuinfo");
  for (std::string line; std::getline(file, line);) {
    std::size_t colon = line.find(':');
    if (colon == std::string::npos)
      continue;
    for (const char *key : {"model name", "Hardware", "cpu model"})
      if (line.starts_with(key)) {
        std::size_t start = line.find_first_not_of(' ', colon + 1);
        if (start != std::string::npos)
          return line.substr(start);
      }
  }
  return "unknown processor";
}

Host partita::describeHost() {
  Host host;
  host.processor = productName();
  host.cores =
      std::max(1, static_cast<int>(std::thread::hardware_concurrency()));
  std::int64_t pages = sysconf(_SC_PHYS_PAGES);
  std::int64_t bytes = sysconf(_SC_PAGE_SIZE);
  host.memory = std::max<std::int64_t>(pages, 1) * bytes;
  return host;
}

const char *partita::runtimeVersion() { return PARTITA_RUNTIME_VERSION; }
