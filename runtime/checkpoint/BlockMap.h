//===- BlockMap.h - Which elements share a scale ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The blocks of an 8-bit moment run through each rank's tile in row-major
// order, so that no scale needs a collective. Their numbers count on over the
// tiles, which are in row-major order too.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_CHECKPOINT_BLOCKMAP_H
#define PARTITA_RUNTIME_CHECKPOINT_BLOCKMAP_H

#include "base/Tile.h"

#include <cstdint>
#include <functional>
#include <vector>

namespace partita {

class BlockMap {
public:
  /// For each dimension, where its tiles begin and where the last one ends.
  using Bounds = std::vector<Dims>;

  /// Returns equal bounds for all plans whose blocks are those of one rank.
  static Bounds boundsOf(const Tensor &codes);
  /// Whether `bounds` ascend from 0 and divide a tensor of so many elements.
  static bool divides(const Bounds &bounds, std::int64_t elements);

  explicit BlockMap(Bounds bounds);

  const Bounds &getBounds() const { return bounds; }
  std::int64_t numBlocks() const { return firstBlocks.back(); }

  /// Calls `visit` for each run of a range of the whole tensor that lies in one
  /// block, with the number of that block.
  void forBlocks(Range range,
                 const std::function<void(Range, std::int64_t)> &visit) const;

private:
  Bounds bounds;
  /// The first block of each tile, and the number of all.
  Dims firstBlocks = {0};
};

} // namespace partita

#endif // PARTITA_RUNTIME_CHECKPOINT_BLOCKMAP_H
