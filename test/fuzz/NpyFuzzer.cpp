//===- NpyFuzzer.cpp - NumPy arrays ---------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "ReadArray.h"
#include "io/NpyFile.h"
#include <cassert>

using namespace partita;

extern "C" int LLVMFuzzerTestOneInput(const char *data, std::size_t size) {
  try {
    readArray(parseNpy({data, size}, "input"));
  } catch (const Error &error) {
    assert(*error.what());
  }
  return 0;
}
