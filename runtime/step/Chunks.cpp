//===- Chunks.cpp - Logical tensors in chunks -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "step/Chunks.h"

#include <algorithm>

using namespace partita;

std::vector<Range> partita::chunksOf(const Tensor &tensor) {
  std::int64_t elements = elementsOf(tensor.dims);
  std::int64_t size = kChunkBytes / std::int64_t(sizeOf(tensor.type));
  std::vector<Range> chunks;
  for (std::int64_t begin = 0; begin < elements; begin += size)
    chunks.push_back({begin, std::min(elements, begin + size)});
  return chunks;
}

/// How many elements of a shard come before element `index` of its tensor.
static std::int64_t elementsBefore(const Dims &dims, const Tile &shard,
                                   std::int64_t index) {
  std::int64_t stride = elementsOf(dims), shardStride = shard.elements();
  if (index >= stride || shardStride == 0)
    return shardStride;
  std::int64_t count = 0;
  for (std::size_t dim = 0; dim < dims.size(); ++dim) {
    stride /= dims[dim];
    shardStride /= shard.size[dim];
    std::int64_t place = index / stride % dims[dim] - shard.start[dim];
    count += std::clamp<std::int64_t>(place, 0, shard.size[dim]) * shardStride;
    if (place < 0 || place >= shard.size[dim])
      break;
  }
  return count;
}

Range partita::rangeInShard(const Dims &dims, const Tile &shard, Range chunk) {
  return {elementsBefore(dims, shard, chunk.begin),
          elementsBefore(dims, shard, chunk.end)};
}
