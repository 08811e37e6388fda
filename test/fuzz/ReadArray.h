//===- ReadArray.h - Uses an array that a reader accepted -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_FUZZ_READARRAY_H
#define PARTITA_TEST_FUZZ_READARRAY_H

#include "io/ArrayView.h"
#include <algorithm>
#include <cassert>

/// Converts the first and the last elements. ASan does not watch mapped files,
/// so the size is checked too.
inline void readArray(const partita::ArrayView &array) {
  using namespace partita;
  constexpr std::int64_t kMost = 64;
  std::int64_t all = elementsOf(array.dims), count = std::min(all, kMost);
  assert(all >= 0 && std::size_t(all) <= array.bytes / sizeOf(array.type));
  alignas(8) std::byte out[8 * kMost];
  for (std::int64_t first : {std::int64_t(0), all - count})
    for (DType target : {DType::f32, DType::i64}) {
      std::int64_t done = array.read(first, count, target, out);
      assert(done == count || !array.textAt(first + done).empty());
    }
}

#endif // PARTITA_TEST_FUZZ_READARRAY_H
