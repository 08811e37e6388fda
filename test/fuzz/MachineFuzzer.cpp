//===- MachineFuzzer.cpp - Machine files ----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "CheckMachine.h"
#include <cassert>

using namespace partita::cost;

/// Paths that the fuzzer makes up are never opened.
static std::optional<Calibration> loadOurs(const std::string &path,
                                           std::string &error) {
  static const Calibration ours =
      loadCalibration(PARTITA_CALIBRATION, error).value();
  if (llvm::StringRef(path).ends_with(".json"))
    return ours;
  error = "no such file";
  return std::nullopt;
}

extern "C" int LLVMFuzzerTestOneInput(const char *data, std::size_t size) {
  std::string error;
  std::vector<Machine> machines =
      readMachines({data, size}, "input", error, loadOurs);
  assert(machines.empty() != error.empty());
  llvm::for_each(machines, checkMachine);
  return 0;
}
