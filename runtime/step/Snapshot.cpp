//===- Snapshot.cpp - A copy of the state in host memory ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "step/Snapshot.h"

#include "base/Replicas.h"

#include <algorithm>
#include <cstring>

using namespace partita;

Snapshot::Snapshot(const Program &program, const Rank &rank,
                   const std::vector<OwnedShard> &owned, Keeping keeping,
                   World &world)
    : owner(rank), knowsAll(rank.index == 0) {
  std::vector<LocalShard> shards;
  std::vector<Piece> held;
  for (const Variable &variable : program.variables) {
    if (!isChanging(variable) ||
        replicaOf(program, rank.index) >= countSavedReplicas(program))
      continue;
    for (LocalShard shard : shardsOf(program, variable.tensor, rank.index)) {
      Range range = currentRange(program, variable, rank, shard, owned);
      if (range.size() == 0)
        continue;
      held.push_back({&variable - program.variables.data(),
                      std::int64_t(shards.size()), rank.index, shard.worker,
                      range});
      shards.push_back(shard);
    }
  }
  std::vector<std::int64_t> counts(world.size);
  for (const Piece &piece :
       dividePieces(program, gatherPieces(held, world), keeping)) {
    const Tensor &tensor = program.variables[piece.variable].tensor;
    if (piece.rank > 0)
      keepers.insert(piece.rank);
    if (knowsAll || piece.rank == rank.index)
      pieces.emplace(std::pair(replicaOf(program, piece.rank), &tensor),
                     Kept{piece.rank, counts[piece.rank]++,
                          tileOf(program, tensor, piece.worker), piece.range});
    if (piece.rank != rank.index)
      continue;
    const LocalShard &shard = shards[piece.shard];
    auto width = std::int64_t(sizeOf(tensor.type));
    copies.push_back(
        {shard.offset + (piece.range.begin - shard.range.begin) * width,
         piece.range.size() * width, copiedBytes});
    copiedBytes += copies.back().bytes;
  }
}

void Snapshot::allocate() { memory.resize(bytes()); }

void Snapshot::take() {
  for (const Copy &copy : copies)
    owner.read(&memory[copy.offset], copy.source, copy.bytes);
}

const std::byte *Snapshot::find(const Extent &extent) const {
  const Copy &copy = copies[extent.piece];
  if (!inPlace)
    return &memory[copy.offset] + extent.offset;
  window.resize(extent.bytes);
  owner.read(window.data(), copy.source + extent.offset, window.size());
  return window.data();
}

std::vector<Snapshot::Part> Snapshot::partsOf(int replica, const Tensor &tensor,
                                              Range chunk) const {
  auto width = std::int64_t(sizeOf(tensor.type));
  std::int64_t covered = 0;
  std::vector<Part> parts;
  for (auto [it, end] = pieces.equal_range({replica, &tensor}); it != end;
       ++it) {
    const Kept &piece = it->second;
    Range range =
        rangeInShard(tensor.dims, piece.tile, chunk).within(piece.range);
    if (range.size() == 0)
      continue;
    covered += range.size();
    Extent extent{piece.number, (range.begin - piece.range.begin) * width,
                  range.size() * width};
    parts.push_back({piece.rank, extent, piece.tile, range});
  }
  if (knowsAll && covered < chunk.size())
    throw Error(
        "a shard of '" + tensor.name +
        "' has no owner; this is a fault of the program, not of the data");
  return parts;
}

void Snapshot::read(int replica, const Tensor &tensor, Range chunk,
                    std::byte *out, const Fetch &fetch) const {
  auto width = std::int64_t(sizeOf(tensor.type));
  for (const Part &part : partsOf(replica, tensor, chunk)) {
    const std::byte *in =
        part.rank == 0 ? find(part.extent) : fetch(part.rank, part.extent);
    forRuns(
        tensor.dims, part.tile,
        [&](std::int64_t global, std::int64_t local, std::int64_t count) {
          std::memcpy(out + (global - chunk.begin) * width,
                      in + (local - part.range.begin) * width, count * width);
        },
        part.range.begin, part.range.end);
  }
}

void Snapshot::gather(
    const Tensor &tensor, World &world,
    const std::function<void(const void *, std::size_t)> &take) const {
  std::vector<std::byte> bytes;
  for (Range chunk : chunksOf(tensor)) {
    bytes.clear();
    if (world.rank != 0)
      for (const Part &part : partsOf(0, tensor, chunk)) {
        const std::byte *own = find(part.extent);
        bytes.insert(bytes.end(), own, own + part.extent.bytes);
      }
    auto sent = world.gather(bytes.data(), bytes.size());
    if (world.rank != 0)
      continue;
    std::vector<std::int64_t> taken(sent.size());
    bytes.resize(chunk.size() * sizeOf(tensor.type));
    read(0, tensor, chunk, bytes.data(), [&](int rank, const Extent &extent) {
      taken[rank] += extent.bytes;
      return &sent[rank][taken[rank] - extent.bytes];
    });
    take(bytes.data(), bytes.size());
  }
}
