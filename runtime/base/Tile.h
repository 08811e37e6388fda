//===- Tile.h - The part of a tensor that a rank holds ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Turns the split tables of a program into extents, and copies between whole
// tensors and tiles.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_BASE_TILE_H
#define PARTITA_BASE_TILE_H

#include "base/Grid.h"

#include <algorithm>
#include <functional>

namespace partita {

/// A box inside a tensor: where it starts and how large it is, per dimension.
struct Tile {
  Dims start;
  Dims size;

  std::int64_t elements() const { return elementsOf(size); }
};

/// The elements [begin, end) of a tensor or of a shard, in row-major order.
struct Range {
  std::int64_t begin = 0, end = 0;

  std::int64_t size() const { return end > begin ? end - begin : 0; }
  Range within(Range other) const {
    return {std::max(begin, other.begin), std::min(end, other.end)};
  }
};

/// Whether a rank has a part of a tensor, if only an empty one: a worker, where
/// the tensor lies in its arena.
bool hasTile(const Program &program, const Tensor &tensor, int rank);

/// The tile that a rank holds of a tensor with these sizes and splits.
Tile tileOf(const std::vector<GridAxis> &grid, const Dims &dims,
            const std::vector<Split> &splits, int rank);
Tile tileOf(const Program &program, const Tensor &tensor, int rank);

/// What two tiles of one tensor have in common; without elements where they do
/// not meet.
Tile commonTile(const Tile &a, const Tile &b);

/// Whether every element of the inner tile lies in the outer one.
bool liesInside(const Tile &inner, const Tile &outer);

/// Whether a rank is the first of those that hold the same elements. Those
/// of the owners cover the tensor exactly once.
bool ownsTile(const Program &program, const Tensor &tensor, int rank);

/// A shard in a rank's arena: a range of the tile of `worker`, which begins at
/// a byte offset. It is all of the tile, unless that lies in a sharded bucket.
struct LocalShard {
  int worker;
  std::int64_t offset;
  Range range;
};

/// What a worker holds of a tensor; an empty range where it has no tile.
LocalShard shardOf(const Program &program, const Tensor &tensor, int worker);

/// What a rank holds of a variable. A server has a shard for each group that it
/// serves.
std::vector<LocalShard> shardsOf(const Program &program, const Tensor &tensor,
                                 int rank);

/// The shape that a variable or its gradient has in files.
const Dims &savedDims(const Program &program, const Tensor &tensor);

/// Calls visit(offset in the whole tensor, offset in the dense tile, elements)
/// for every run of elements that follow each other in both, in order. Only the
/// elements [begin, end) of the tile are visited.
void forRuns(
    const Dims &dims, const Tile &tile,
    const std::function<void(std::int64_t, std::int64_t, std::int64_t)> &visit,
    std::int64_t begin = 0, std::int64_t end = INT64_MAX);

/// What is wrong with the splits of a tensor that messages call `name`; empty
/// when nothing is. Unless `mayOverlap`, the tiles have to cover the tensor,
/// and only ranks that agree on the axes of all splits hold an element
/// together.
std::string faultOfSplits(const std::vector<GridAxis> &grid,
                          const std::string &name, const Dims &dims,
                          const std::vector<Split> &splits, bool mayOverlap);

} // namespace partita

#endif // PARTITA_BASE_TILE_H
