//===- SafetensorsFuzzer.cpp - Safetensors files --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "InputFile.h"
#include "ReadArray.h"
#include "io/Safetensors.h"
#include <cassert>

using namespace partita;

extern "C" int LLVMFuzzerTestOneInput(const char *data, std::size_t size) {
  try {
    safetensors::Contents contents;
    if (!safetensors::read({data, size}, contents).empty())
      return 0;
    for (const auto &[name, tensor] : contents.tensors)
      assert(tensor.bytes.begin() >= data && tensor.bytes.end() <= data + size);
    Safetensors file(inputFile(data, size));
    for (const auto &[name, array] : file.all())
      readArray(array);
  } catch (const Error &error) {
    assert(*error.what());
  }
  return 0;
}
