//===- CalibrationFuzzer.cpp - Calibration files --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "CheckMachine.h"
#include <cstdlib>

using namespace partita::cost;

extern "C" int LLVMFuzzerTestOneInput(const char *data, std::size_t size) {
  auto load = [&](const std::string &path) {
    return readCalibration({data, size}, path);
  };
  if (auto machine = readMachine("{groups: [{nodes: 1}], calibration: input}",
                                 "machine", /*firstLine=*/1, load))
    checkMachine(*machine);
  else if (toString(machine.takeError()).empty())
    std::abort();
  return 0;
}
