//===- Types.cpp - Element types, sizes and their names ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements partita/types.h.
//
//===----------------------------------------------------------------------===//

#include "partita/types.h"

using namespace partita;

/// Name and bytes, in the order of DType.
static constexpr std::pair<const char *, std::size_t> kElementTypes[] = {
    {"f32", 4},  {"f64", 8},
    {"f16", 2},  {"bf16", 2},
    {"bool", 1}, {"i8", 1},
    {"u8", 1},   {"i16", 2},
    {"i32", 4},  {"i64", 8},
    {"u16", 2},  {"u32", 4},
    {"u64", 8},  {"f128", sizeof(long double)}};

std::size_t partita::sizeOf(DType type) {
  return kElementTypes[int(type)].second;
}

const char *partita::nameOf(DType type) {
  return kElementTypes[int(type)].first;
}

const char *partita::nameOf(Reduction reduction) {
  static constexpr const char *kNames[] = {"sum", "max", "min", "prod"};
  return kNames[int(reduction)];
}

std::int64_t partita::elementsOf(const Dims &dims) {
  std::int64_t count = 1;
  for (std::int64_t dim : dims)
    count *= dim;
  return count;
}

std::string partita::toString(const Dims &dims) {
  std::string text = "[";
  for (std::size_t i = 0; i < dims.size(); ++i)
    text += (i ? ", " : "") + std::to_string(dims[i]);
  return text + "]";
}
