//===- Scatter.cpp - Gives ranks their shards of a checkpoint -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/Scatter.h"

#include "base/Replicas.h"
#include "device/stream/AtOnceStream.h"

#include <cstring>

using namespace partita;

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
        rank.write(each.offset + (range.begin - each.range.begin) * width,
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
