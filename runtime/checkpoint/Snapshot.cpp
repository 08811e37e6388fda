//===- Snapshot.cpp - A copy of the state in host memory ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/Snapshot.h"

#include "base/Replicas.h"
#include "device/stream/AtOnceStream.h"

#include <algorithm>
#include <cstring>

using namespace partita;

/// The elements of a shard at `start` that its rank answers for.
static Range ownedRange(const Program &program, const Tensor &tensor, int rank,
                        const std::byte *start, Range held,
                        const std::vector<OwnedShard> &owned) {
  auto indexOf = [&](const void *address) {
    return (static_cast<const std::byte *>(address) - start) /
           std::int64_t(sizeOf(tensor.type));
  };
  for (const OwnedShard &shard : owned)
    if (shard.buffer <= start && start < shard.bufferEnd)
      return held.within({indexOf(shard.begin), indexOf(shard.end)});
  return ownsTileOfReplica(program, tensor, rank) ? held : Range();
}

Snapshot::Snapshot(const Program &program, const Rank &rank,
                   const std::vector<OwnedShard> &owned, World &world)
    : program(program), device(rank.device) {
  std::vector<Piece> mine;
  for (const Variable &variable : program.variables) {
    if (!isChanging(variable))
      continue;
    const Tensor &tensor = variable.tensor;
    auto width = std::int64_t(sizeOf(tensor.type));
    for (LocalShard shard : shardsOf(program, tensor, rank.index)) {
      const std::byte *start = rank.arena + shard.offset;
      Range range =
          ownedRange(program, tensor, rank.index, start, shard.range, owned);
      if (range.size() == 0)
        continue;
      mine.push_back({&variable - program.variables.data(),
                      std::int64_t(mine.size()), rank.index, shard.worker,
                      range});
      copies.push_back({start + (range.begin - shard.range.begin) * width,
                        range.size() * width, copiedBytes});
      copiedBytes += copies.back().bytes;
    }
  }
  for (const std::vector<std::byte> &list :
       world.gather(mine.data(), mine.size() * sizeof(Piece)))
    for (std::size_t at = 0; at < list.size(); at += sizeof(Piece)) {
      Piece piece{};
      std::memcpy(&piece, &list[at], sizeof(piece));
      pieces.emplace(std::pair(replicaOf(program, piece.rank),
                               &program.variables[piece.variable].tensor),
                     piece);
    }
  std::int64_t hasPieces = rank.index > 0 && !mine.empty();
  world.maximum(&hasPieces, 1);
  sharded = hasPieces != 0;
}

void Snapshot::allocate() { memory.resize(copiedBytes); }

void Snapshot::take() {
  for (const Copy &copy : copies)
    device.copyOut(&memory[copy.offset], copy.source, copy.bytes);
}

const std::byte *Snapshot::find(const Extent &extent) const {
  return &memory[copies[extent.piece].offset] + extent.offset;
}

void Snapshot::read(int replica, const Tensor &tensor, Range chunk,
                    std::byte *out, const Fetch &fetch) const {
  auto width = std::int64_t(sizeOf(tensor.type));
  std::int64_t covered = 0;
  for (auto [it, end] = pieces.equal_range({replica, &tensor}); it != end;
       ++it) {
    const Piece &piece = it->second;
    Tile shard = tileOf(program, tensor, piece.worker);
    Range range = rangeInShard(tensor.dims, shard, chunk).within(piece.range);
    if (range.size() == 0)
      continue;
    covered += range.size();
    Extent extent{piece.number, (range.begin - piece.range.begin) * width,
                  range.size() * width};
    const std::byte *in =
        piece.rank == 0 ? find(extent) : fetch(piece.rank, extent);
    forRuns(
        tensor.dims, shard,
        [&](std::int64_t global, std::int64_t local, std::int64_t count) {
          std::memcpy(out + (global - chunk.begin) * width,
                      in + (local - range.begin) * width, count * width);
        },
        range.begin, range.end);
  }
  if (covered < chunk.size())
    throw Error(
        "a shard of '" + tensor.name +
        "' has no owner; this is a fault of the program, not of the data");
}

/// `fetch` gives this rank each chunk, of which it keeps its shards if `keeps`.
static void receiveVariables(const Program &program,
                             const std::vector<const Tensor *> &tensors,
                             const ChunkReader &fetch, const Rank &rank,
                             bool keeps) {
  std::vector<std::byte> in(kChunkBytes), out(kChunkBytes);
  for (const Tensor *tensor : tensors) {
    auto width = std::int64_t(sizeOf(tensor->type));
    std::vector<LocalShard> shards;
    if (keeps)
      shards = shardsOf(program, *tensor, rank.index);
    for (Range chunk : chunksOf(*tensor)) {
      fetch(*tensor, chunk, in.data());
      for (LocalShard each : shards) {
        Tile shard = tileOf(program, *tensor, each.worker);
        Range range =
            rangeInShard(tensor->dims, shard, chunk).within(each.range);
        if (range.size() == 0)
          continue;
        forRuns(
            tensor->dims, shard,
            [&](std::int64_t global, std::int64_t local, std::int64_t count) {
              std::memcpy(&out[(local - range.begin) * width],
                          &in[(global - chunk.begin) * width], count * width);
            },
            range.begin, range.end);
        rank.device.copyIn(rank.arena + each.offset +
                               (range.begin - each.range.begin) * width,
                           out.data(), range.size() * width);
      }
    }
  }
}

void partita::scatterVariables(const Program &program,
                               const std::vector<const Tensor *> &tensors,
                               const ChunkReader &read, const Rank &rank,
                               World &world) {
  auto fetch = [&](const Tensor &tensor, Range chunk, std::byte *out) {
    if (world.rank == 0)
      read(tensor, chunk, out);
    world.broadcast(out, chunk.size() * sizeOf(tensor.type), /*root=*/0);
  };
  receiveVariables(program, tensors, fetch, rank, /*keeps=*/true);
}

void partita::scatterReplicas(const Program &program, const ReplicaReader &read,
                              const Rank &rank, World &world) {
  if (countReplicas(program) == 1)
    return scatterVariables(
        program, changingVariables(program),
        [&](const Tensor &tensor, Range chunk, std::byte *out) {
          read(/*replica=*/0, tensor, chunk, out);
        },
        rank, world);
  AtOnceStream stream(rank.device);
  for (int replica = 0; replica < countReplicas(program); ++replica) {
    std::vector<int> members = {0};
    for (int other = 1; other < world.size; ++other)
      if (replicaOf(program, other) == replica)
        members.push_back(other);
    bool keeps = replicaOf(program, world.rank) == replica;
    bool takesPart = keeps || world.rank == 0;
    std::unique_ptr<Communicator> group =
        world.communicator(takesPart ? members : std::vector<int>{world.rank});
    auto fetch = [&](const Tensor &tensor, Range chunk, std::byte *out) {
      if (world.rank == 0)
        read(replica, tensor, chunk, out);
      group->broadcast(stream, reinterpret_cast<std::uint8_t *>(out),
                       chunk.size() * std::int64_t(sizeOf(tensor.type)),
                       /*root=*/0);
    };
    if (takesPart)
      receiveVariables(program, changingVariables(program), fetch, rank, keeps);
    // Unlike making the next group, this notices a failure.
    world.barrier();
  }
}
