//===- Chunks.h - Logical tensors in chunks ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Files hold row-major tensors and ranks hold shards. They meet in chunks:
// short ranges of a tensor, of which each shard has one contiguous range.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_STEP_CHUNKS_H
#define PARTITA_RUNTIME_STEP_CHUNKS_H

#include "base/Tile.h"

namespace partita {

constexpr std::int64_t kChunkBytes = 2 << 20;

std::vector<Range> chunksOf(const Tensor &tensor);

/// The elements of a shard that lie in a chunk of its tensor.
Range rangeInShard(const Dims &dims, const Tile &shard, Range chunk);

/// Writes a chunk of a tensor to the buffer.
using ChunkReader = std::function<void(const Tensor &, Range, std::byte *)>;

} // namespace partita

#endif // PARTITA_RUNTIME_STEP_CHUNKS_H
