//===- CallerTensor.h - Checks and copies DLPack tensors --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_LIBRARY_CALLERTENSOR_H
#define PARTITA_RUNTIME_LIBRARY_CALLERTENSOR_H

#include "io/ArrayView.h"
#include "partita/library.h"

#include <span>

namespace partita::library {

/// Kernels read and write so many bytes at once.
constexpr std::int64_t kTensorAlignment = 16;

DLDataType dlpackTypeOf(DType type);

/// A tensor that the caller has given. All its checks throw `BadCall`.
class CallerTensor {
public:
  /// Messages call it `name`.
  CallerTensor(const DLTensor *tensor, std::string name);

  /// Dimensions of size 1 do not count.
  bool hasShape(const Dims &expected) const;
  void requireShape(const Dims &expected) const;

  /// Returns its memory, if kernels on `device` can use that as a tile.
  std::byte *asTile(DType expected, const Dims &shape, DLDevice device) const;

  /// Returns its elements in host memory, in a `shape` that it has. The view
  /// lasts as long as this object.
  ArrayView read(const Dims &shape, void *stream);

  /// Checks that `fill` can store such an array.
  void requireRoomFor(DType stored, const Dims &shape) const;
  /// Lets `write` make the elements, in the caller's memory if that suits.
  void fill(DType stored,
            const std::function<void(std::span<std::byte>)> &write,
            void *stream) const;

  const std::string name;
  Dims dims;

private:
  bool isOnGpu() const;
  void requireDense() const;
  [[noreturn]] void refuse(const std::string &found,
                           const std::string &expected) const;

  DType type = DType::f32;
  DLDevice device{};
  std::byte *data = nullptr;
  /// These count elements, and are empty for row-major order.
  Dims strides;
  std::vector<std::byte> hostCopy;
};

/// Throws `BadCall` unless kernels can use this address.
void requireAligned(const void *address, const std::string &name);

} // namespace partita::library

#endif // PARTITA_RUNTIME_LIBRARY_CALLERTENSOR_H
