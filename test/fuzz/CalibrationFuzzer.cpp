//===- CalibrationFuzzer.cpp - Calibration files --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "CheckMachine.h"
#include <cassert>

using namespace partita::cost;

extern "C" int LLVMFuzzerTestOneInput(const char *data, std::size_t size) {
  auto load = [&](const std::string &path, std::string &error) {
    return readCalibration({data, size}, path, error);
  };
  std::string error;
  std::optional<Machine> machine =
      readMachine("{groups: [{nodes: 1}], calibration: input}", "machine",
                  error, /*firstLine=*/1, load);
  assert(machine.has_value() == error.empty());
  if (machine)
    checkMachine(*machine);
  return 0;
}
