//===- Variables.cpp - Parameters into and out of arenas --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Variables.h.
//
//===----------------------------------------------------------------------===//

#include "train/Variables.h"

#include "base/Replicas.h"

#include <algorithm>
#include <cstring>
#include <map>
#include <tuple>

using namespace partita;

void partita::loadVariables(const Program &program, const StartValues &values,
                            int rank, Device &device, std::byte *arena) {
  std::vector<std::byte> chunk;
  for (const Variable &variable : program.variables) {
    auto width = std::int64_t(sizeOf(variable.tensor.type));
    for (LocalShard shard : shardsOf(program, variable.tensor, rank)) {
      Tile tile = tileOf(program, variable.tensor, shard.worker);
      for (std::int64_t at = shard.range.begin; at < shard.range.end;
           at += kChunkBytes / width) {
        Range range = shard.range.within({at, at + kChunkBytes / width});
        chunk.resize(range.size() * width);
        values.read(variable, tile, range, chunk.data());
        device.copyIn(arena + shard.offset + (at - shard.range.begin) * width,
                      chunk.data(), chunk.size());
      }
    }
    values.evict();
  }
}

/// What a worker holds of a tensor.
static std::vector<std::byte> copyOfShard(const Program &program,
                                          const Tensor &tensor, int rank,
                                          Device &device,
                                          const std::byte *arena) {
  LocalShard shard = shardOf(program, tensor, rank);
  std::vector<std::byte> dense(shard.range.size() * sizeOf(tensor.type));
  device.copyOut(dense.data(), arena + shard.offset, dense.size());
  return dense;
}

std::vector<std::byte> partita::gatherTensor(const Program &program,
                                             const Tensor &tensor, World &world,
                                             Device &device,
                                             const std::byte *arena) {
  std::vector<std::byte> dense;
  if (ownsTile(program, tensor, world.rank))
    dense = copyOfShard(program, tensor, world.rank, device, arena);
  std::vector<std::vector<std::byte>> shards =
      world.gather(dense.data(), dense.size());
  if (world.rank != 0)
    return {};
  auto width = std::int64_t(sizeOf(tensor.type));
  std::vector<std::byte> whole(elementsOf(tensor.dims) * width);
  for (int rank = 0; rank < world.size; ++rank) {
    if (!ownsTile(program, tensor, rank))
      continue;
    Range range = shardOf(program, tensor, rank).range;
    forRuns(
        tensor.dims, tileOf(program, tensor, rank),
        [&](std::int64_t global, std::int64_t local, std::int64_t count) {
          std::memcpy(&whole[global * width],
                      &shards[rank][(local - range.begin) * width],
                      count * width);
        },
        range.begin, range.end);
  }
  return whole;
}

void partita::saveGradients(const Program &program, float factor,
                            const std::string &path, World &world,
                            Device &device, const std::byte *arena) {
  std::vector<const Tensor *> gradients;
  gradients.reserve(program.gradients.size());
  for (const Tensor &gradient : program.gradients)
    gradients.push_back(&gradient);
  SafetensorsWriter writer;
  if (world.rank == 0)
    writer = beginTensorFile(program, gradients, "grad:", path, HostState());
  for (const Tensor *gradient : gradients) {
    std::vector<std::byte> whole =
        gatherTensor(program, *gradient, world, device, arena);
    for (std::size_t at = 0; at < whole.size(); at += sizeof(float)) {
      float value = 0;
      std::memcpy(&value, &whole[at], sizeof(value));
      value *= factor;
      std::memcpy(&whole[at], &value, sizeof(value));
    }
    if (world.rank == 0)
      writer.append(whole.data(), whole.size());
  }
  if (world.rank == 0)
    writer.commit();
}

void partita::saveModel(const Program &program, const HostState &host,
                        std::int64_t step, const std::string &path,
                        World &world, Device &device, const std::byte *arena) {
  std::vector<const Tensor *> tensors = modelVariables(program, host);
  SafetensorsWriter writer;
  if (world.rank == 0)
    writer = beginTensorFile(program, tensors, "", path, host);
  for (const Tensor *tensor : tensors) {
    if (!host.has(*tensor)) {
      std::vector<std::byte> whole =
          gatherTensor(program, *tensor, world, device, arena);
      if (world.rank == 0)
        writer.append(whole.data(), whole.size());
    } else if (world.rank == 0) {
      host.write(*tensor, step, writer, [] {});
    }
  }
  if (world.rank == 0)
    writer.commit();
}

const Tensor *partita::findDifferingCopy(const Program &program, World &world,
                                         Device &device,
                                         const std::byte *arena) {
  const std::vector<Variable> &variables = program.variables;
  // What each tensor's tile hashes to on this rank, then on all of them.
  std::vector<std::uint64_t> hashes(variables.size());
  for (std::size_t i = 0; i < variables.size(); ++i) {
    if (!hasTile(program, variables[i].tensor, world.rank))
      continue;
    std::vector<std::byte> shard =
        copyOfShard(program, variables[i].tensor, world.rank, device, arena);
    hashes[i] = std::hash<std::string_view>()(
        {reinterpret_cast<const char *>(shard.data()), shard.size()});
  }
  std::vector<std::vector<std::byte>> all =
      world.gather(hashes.data(), hashes.size() * sizeof(std::uint64_t));
  // One more than the index of the first difference; 0 for none.
  std::int64_t differing = 0;
  for (std::size_t i = 0; i < variables.size() && !all.empty() && !differing;
       ++i) {
    std::map<std::tuple<int, Dims, Dims, std::int64_t, std::int64_t>,
             std::uint64_t>
        hashOfTile;
    for (int rank = 0; rank < world.size && !differing; ++rank) {
      if (!hasTile(program, variables[i].tensor, rank))
        continue;
      std::uint64_t hash = 0;
      std::memcpy(&hash, all[rank].data() + i * sizeof(hash), sizeof(hash));
      Tile tile = tileOf(program, variables[i].tensor, rank);
      Range range = shardOf(program, variables[i].tensor, rank).range;
      auto [it, isFirst] =
          hashOfTile.try_emplace({replicaOf(program, rank), tile.start,
                                  tile.size, range.begin, range.end},
                                 hash);
      if (!isFirst && it->second != hash)
        differing = static_cast<std::int64_t>(i) + 1;
    }
  }
  world.maximum(&differing, 1);
  return differing ? &variables[differing - 1].tensor : nullptr;
}
