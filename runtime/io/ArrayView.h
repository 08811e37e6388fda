//===- ArrayView.h - An array as a file stores it ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Every file format gives its arrays as this view, which hides their element
// type, byte order and memory order from those who read them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_IO_ARRAYVIEW_H
#define PARTITA_RUNTIME_IO_ARRAYVIEW_H

#include "base/Tile.h"

namespace partita {

class FourBitWeight;

bool isFloating(DType type);

/// Owns nothing. Elements are numbered row-major, however they are stored.
struct ArrayView {
  DType type = DType::f32;
  Dims dims = {};
  /// Perhaps not aligned.
  const std::byte *data = nullptr;
  std::size_t bytes = 0;
  bool isBigEndian = false;
  /// In elements; empty for row-major order.
  Dims strides = {};
  /// If this is set, `data` has its codes, which are read as f32.
  const FourBitWeight *fourBit = nullptr;

  /// The same array with its dimensions in reverse order.
  ArrayView transposed() const;
  /// As numpy.moveaxis.
  ArrayView movedAxis(std::size_t from, std::size_t to) const;

  /// Converts `count` elements from `first` on to `target`, and returns how
  /// many it did. It stops at a value that would be lost: one out of range, or
  /// a fraction for an integer. Rounding to a floating-point type is no loss.
  std::int64_t read(std::int64_t first, std::int64_t count, DType target,
                    std::byte *out) const;

  /// Converts all elements to `target` and hands them to `take` piece by piece.
  /// Throws `Error` for a value that would be lost.
  void
  stream(DType target,
         const std::function<void(const std::byte *, std::size_t)> &take) const;

  /// An element for messages.
  std::string textAt(std::int64_t index) const;
};

template <typename T> ArrayView viewOf(const std::vector<T> &values) {
  return {DTypeOf<T>::value,
          {std::int64_t(values.size())},
          reinterpret_cast<const std::byte *>(values.data()),
          values.size() * sizeof(T)};
}

/// Returns the elements of `type` that `bytes` holds.
std::vector<float> floatsOf(const std::vector<std::byte> &bytes, DType type);

/// Reads a range of a shard of the array reshaped to `dims`. Throws `Error` for
/// a value that would be lost, calling the array `name`.
void readTile(const ArrayView &array, const Dims &dims, const Tile &tile,
              DType target, std::byte *out,
              const std::string &name = "an array",
              Range range = {0, INT64_MAX});

} // namespace partita

#endif // PARTITA_RUNTIME_IO_ARRAYVIEW_H
