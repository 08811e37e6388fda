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
static llvm::Expected<Calibration> loadOurs(const std::string &path) {
  static const Calibration ours =
      llvm::cantFail(loadCalibration(PARTITA_CALIBRATION));
  if (llvm::StringRef(path).ends_with(".json"))
    return ours;
  return llvm::createStringError("no such file");
}

extern "C" int LLVMFuzzerTestOneInput(const char *data, std::size_t size) {
  std::vector<Machine> machines;
  std::string error = toString(
      readMachines({data, size}, "input", loadOurs).moveInto(machines));
  assert(machines.empty() != error.empty());
  llvm::for_each(machines, checkMachine);
  return 0;
}
