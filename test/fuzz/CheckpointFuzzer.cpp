//===- CheckpointFuzzer.cpp - The index of a checkpoint -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/Index.h"
#include <cassert>

using namespace partita;

extern "C" int LLVMFuzzerTestOneInput(const char *data, std::size_t size) {
  std::string written;
  try {
    written = dumpCheckpointIndex(parseCheckpointIndex({data, size}, "input"));
  } catch (const Error &) {
    return 0;
  }
  assert(dumpCheckpointIndex(parseCheckpointIndex(written, "again")) ==
         written);
  return 0;
}
