//===- BorrowedArena.h - room for operands of real size ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A GPU may have no memory left beside the arena. Before the first step its end
// holds only zeros, so trials borrow from there.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_TRAIN_CHECK_BORROWEDARENA_H
#define PARTITA_RUNTIME_TRAIN_CHECK_BORROWEDARENA_H

#include "partita/device.h"

#include <deque>

namespace partita::check {

class BorrowedArena {
public:
  /// No stream may use `arena` until `restore`.
  BorrowedArena(Device &device, DeviceRange arena)
      : device(device), start(static_cast<std::byte *>(arena.data)),
        size(arena.bytes), free(size), untouched(size) {}

  /// Returns aligned memory, which lies outside the arena once that is full.
  std::byte *take(std::size_t bytes);
  /// Lets `take` give the same memory again.
  void release();
  /// Gives the arena its content back.
  void restore();

private:
  struct Piece {
    std::size_t offset, bytes;
    /// This is empty for zeros.
    std::vector<std::byte> content;
  };

  Device &device;
  std::byte *start;
  /// The bytes before `free` are not taken, and those before `untouched` have
  /// never been.
  std::size_t size, free, untouched;
  std::vector<Piece> saved;
  std::deque<Memory> others;
};

} // namespace partita::check

#endif // PARTITA_RUNTIME_TRAIN_CHECK_BORROWEDARENA_H
