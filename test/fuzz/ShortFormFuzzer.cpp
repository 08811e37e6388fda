//===- ShortFormFuzzer.cpp - Short forms of machines ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "CheckMachine.h"
#include "passes/Analysis/Calibration/MachineShortForm.h"
#include <cassert>

using namespace partita::cost;

extern "C" int LLVMFuzzerTestOneInput(const char *data, std::size_t size) {
  const llvm::StringRef text(data, size);
  const bool looksLikeOne = looksLikeShortForm(text);
  auto form = llvm::expectedToOptional(expandShortForm(text));
  if (!form)
    return 0;
  assert(looksLikeOne);
  // An error of the reader would name a line in a file that nobody has seen.
  const std::vector<Machine> machines =
      llvm::cantFail(readMachines(form->file, text));
  assert(machines.size() == 1 && machines.front().name == text);
  checkMachine(machines.front());
  return 0;
}
