//===- NpzFuzzer.cpp - NumPy archives -------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "InputFile.h"
#include "ReadArray.h"
#include "decode/NpzFile.h"
#include <cassert>

using namespace partita;

extern "C" int LLVMFuzzerTestOneInput(const char *data, std::size_t size) {
  try {
    NpzFile file(inputFile(data, size));
    // Without the checksum first, which few mutations pass.
    for (int checkedBytes : {0, 1 << 20})
      for (const std::string &name : file.names())
        readArray(file.array(name, checkedBytes));
  } catch (const Error &error) {
    assert(*error.what());
  }
  return 0;
}
