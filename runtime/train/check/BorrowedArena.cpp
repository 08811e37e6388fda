//===- BorrowedArena.cpp - room for operands of real size -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/check/BorrowedArena.h"

#include <algorithm>
#include <cstring>

using namespace partita::check;

static constexpr std::size_t kAlignment = 256, kPieceBytes = 16 << 20;

std::byte *BorrowedArena::take(std::size_t bytes) {
  if (bytes >= free)
    return others.emplace_back(device, bytes).data();
  free = (free - bytes) / kAlignment * kAlignment;
  std::vector<std::byte> content;
  while (untouched > free) {
    content.resize(std::min(kPieceBytes, untouched - free));
    untouched -= content.size();
    device.copyOut(content.data(), start + untouched, content.size());
    const bool isZero = content[0] == std::byte{} &&
                        std::memcmp(content.data(), content.data() + 1,
                                    content.size() - 1) == 0;
    saved.push_back({untouched, content.size(),
                     isZero ? std::vector<std::byte>() : content});
  }
  return start + free;
}

void BorrowedArena::release() {
  free = size;
  others.clear();
}

void BorrowedArena::restore() {
  const std::vector<std::byte> zeros(std::min(kPieceBytes, size - untouched));
  for (const Piece &piece : saved)
    device.copyIn(start + piece.offset,
                  (piece.content.empty() ? zeros : piece.content).data(),
                  piece.bytes);
}
