//===- Shards.cpp - Whole tensors and the shards of ranks -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "step/Shards.h"

#include "base/Clock.h"
#include "base/Parallel.h"
#include "io/Encoding.h"

#include <algorithm>
#include <cstdio>
#include <cstring>

using namespace partita;

std::int64_t partita::loadVariable(const Program &program,
                                   const Variable &variable,
                                   const TileReader &read, const Rank &rank) {
  auto width = std::int64_t(sizeOf(variable.tensor.type));
  std::int64_t bytes = 0;
  std::vector<std::byte> chunk;
  for (LocalShard shard : shardsOf(program, variable.tensor, rank.index)) {
    Tile tile = tileOf(program, variable.tensor, shard.worker);
    for (std::int64_t at = shard.range.begin; at < shard.range.end;
         at += kChunkBytes / width) {
      Range range = shard.range.within({at, at + kChunkBytes / width});
      chunk.resize(range.size() * width);
      read(variable, tile, range, chunk.data());
      rank.write(shard.offset + (at - shard.range.begin) * width, chunk.data(),
                 chunk.size());
    }
    bytes += shard.range.size() * width;
  }
  return bytes;
}

void partita::loadVariables(const Program &program, const StartValues &values,
                            const Rank &rank, int threads, bool showsProgress) {
  constexpr double kSecondsBetweenLines = 5;
  // A smaller piece is read faster than a thread starts.
  constexpr std::int64_t kLeastPiece = 1 << 14;
  double all = 0, done = 0;
  for (const Variable &variable : program.variables)
    for (LocalShard shard : shardsOf(program, variable.tensor, rank.index))
      all += double(shard.range.size());
  auto shown = std::chrono::steady_clock::now();
  auto read = [&](const Variable &variable, const Tile &tile, Range range,
                  std::byte *out) {
    std::int64_t piece = std::max(range.size() / threads + 1, kLeastPiece);
    auto width = std::int64_t(sizeOf(variable.tensor.type));
    forEachInParallel(
        (range.size() + piece - 1) / piece, threads, [&](std::int64_t index) {
          std::int64_t begin = range.begin + index * piece;
          values.read(variable, tile, range.within({begin, begin + piece}),
                      out + index * piece * width);
        });
    done += double(range.size());
    if (!showsProgress || secondsSince(shown) < kSecondsBetweenLines)
      return;
    std::printf("loading weights     %.0f %%\n", 100 * done / all);
    std::fflush(stdout);
    shown = std::chrono::steady_clock::now();
  };
  for (const Variable &variable : program.variables)
    if ((values.valueOf(variable) || !variable.averageOf.empty()) &&
        loadVariable(program, variable, read, rank) > 0)
      values.evict();
}

/// The elements of a worker's tile that it holds and that lie in `chunk`.
static Range heldInChunk(const Program &program, const Tensor &tensor,
                         Range chunk, int rank) {
  return rangeInShard(tensor.dims, tileOf(program, tensor, rank), chunk)
      .within(shardOf(program, tensor, rank).range);
}

std::vector<std::byte> partita::copyOfPart(const Program &program,
                                           const Tensor &tensor, Range chunk,
                                           const Rank &rank) {
  auto width = std::int64_t(sizeOf(tensor.type));
  LocalShard shard = shardOf(program, tensor, rank.index);
  Range range = heldInChunk(program, tensor, chunk, rank.index);
  std::vector<std::byte> dense(range.size() * width);
  if (!dense.empty())
    rank.read(dense.data(),
              shard.offset + (range.begin - shard.range.begin) * width,
              dense.size());
  return dense;
}

std::vector<std::byte> partita::copyOwnedPart(const Program &program,
                                              const Tensor &tensor, Range chunk,
                                              const Rank &rank) {
  if (!ownsTile(program, tensor, rank.index))
    return {};
  return copyOfPart(program, tensor, chunk, rank);
}

/// Does what `copyOwnedPart` does for a tile that is in host memory already.
static std::vector<std::byte> keepOwnedPart(const Program &program,
                                            const Tensor &tensor, Range chunk,
                                            int rank,
                                            std::vector<std::byte> tile) {
  if (!ownsTile(program, tensor, rank))
    return {};
  auto width = std::int64_t(sizeOf(tensor.type));
  Range range = heldInChunk(program, tensor, chunk, rank);
  if (range.size() == 0)
    return {};
  tile.resize(range.end * width);
  tile.erase(tile.begin(), tile.begin() + range.begin * width);
  return tile;
}

void partita::placePart(const Program &program, const Tensor &tensor,
                        Range chunk, int rank, std::span<const std::byte> part,
                        std::byte *whole) {
  if (part.empty())
    return;
  auto width = std::int64_t(sizeOf(tensor.type));
  Range range = heldInChunk(program, tensor, chunk, rank);
  forRuns(
      tensor.dims, tileOf(program, tensor, rank),
      [&](std::int64_t global, std::int64_t local, std::int64_t count) {
        std::memcpy(whole + (global - chunk.begin) * width,
                    &part[(local - range.begin) * width], count * width);
      },
      range.begin, range.end);
}

std::vector<std::byte> partita::gatherParts(const Program &program,
                                            const Tensor &tensor, Range chunk,
                                            std::vector<std::byte> part,
                                            World &world) {
  const std::size_t bytes = chunk.size() * sizeOf(tensor.type);
  if (world.size == 1 && part.size() == bytes)
    return part;
  std::vector<std::vector<std::byte>> parts =
      world.gather(part.data(), part.size());
  if (world.rank != 0)
    return {};
  std::vector<std::byte> whole(bytes);
  for (int rank = 0; rank < world.size; ++rank)
    placePart(program, tensor, chunk, rank, parts[rank], whole.data());
  return whole;
}

void partita::gatherChunks(
    const Program &program, const Tensor &tensor, World &world,
    const Rank &rank,
    const std::function<void(std::vector<std::byte> &)> &take) {
  for (Range chunk : chunksOf(tensor)) {
    std::vector<std::byte> whole =
        gatherParts(program, tensor, chunk,
                    copyOwnedPart(program, tensor, chunk, rank), world);
    if (world.rank == 0)
      take(whole);
  }
}

std::vector<std::byte> partita::takePrediction(const Program &program,
                                               const Tensor &tensor,
                                               Range range, Rank &rank,
                                               bool keepsBuffer) {
  if (tensor.hostBuffer < 0)
    return copyOwnedPart(program, tensor, range, rank);
  std::vector<std::byte> &buffer = rank.hostBuffers[tensor.hostBuffer];
  return keepOwnedPart(program, tensor, range, rank.index,
                       keepsBuffer ? buffer : std::exchange(buffer, {}));
}

bool partita::isWritable(const Variable &variable) {
  return variable.role != Role::constant && variable.role != Role::metric &&
         variable.batchOf.empty() && !variable.isFolded;
}

void partita::writeVariable(const Program &program, const Variable &variable,
                            const ArrayView &array, const Rank &rank) {
  loadVariable(
      program, variable,
      [&](const Variable &, const Tile &tile, Range range, std::byte *out) {
        readVariable(array, variable, tile, range, out);
      },
      rank);
}

float partita::readNumber(const Program &program, const Tensor &tensor,
                          const Rank &rank) {
  float number = 0;
  rank.read(&number, tensor.offsets[program.classOfRank[rank.index]],
            sizeof(number));
  return number;
}
