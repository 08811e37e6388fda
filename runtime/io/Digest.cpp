//===- Digest.cpp - Checksums that identify values ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "io/Digest.h"

#include "io/Safetensors.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include <cinttypes>

using namespace partita;

std::string partita::hexOf(std::uint64_t hash) {
  char text[17];
  std::snprintf(text, sizeof(text), "%016" PRIx64, hash);
  return text;
}

void Digest::add(const void *data, std::size_t bytes) {
  hash = XXH3_64bits_withSeed(data, bytes, hash);
}

std::string partita::digestOfElements(const safetensors::Tensor &tensor) {
  try {
    ArrayView array = arrayOf(tensor, "");
    Digest digest;
    array.stream(isFloating(array.type) ? DType::f32 : DType::i64,
                 [&](const std::byte *data, std::size_t bytes) {
                   digest.add(data, bytes);
                 });
    return digest.str();
  } catch (const Error &) {
    // No program can have loaded such a tensor, so this matches no digest of
    // one.
    return "unreadable";
  }
}
