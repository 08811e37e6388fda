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

#include "checkpoint/TensorFiles.h"

#include <algorithm>
#include <cstring>
#include <map>

using namespace partita;

void partita::loadVariables(const Program &program, const StartValues &values,
                            int rank, Device &device, std::byte *arena) {
  std::vector<std::byte> dense;
  auto load = [&](const Variable &variable, int worker, std::int64_t offset) {
    const Tensor &tensor = variable.tensor;
    Tile tile = tileOf(program, tensor, worker);
    std::size_t elementBytes = sizeOf(tensor.type);
    dense.resize(tile.elements() * elementBytes);
    values.read(variable, tile, dense.data());
    device.copyIn(arena + offset, dense.data(), dense.size());
  };
  for (const Variable &variable : program.variables)
    for (LocalShard shard : shardsOf(program, variable.tensor, rank))
      load(variable, shard.worker, shard.offset);
}

std::vector<std::byte> partita::gatherTensor(const Program &program,
                                             const Tensor &tensor, World &world,
                                             Device &device,
                                             const std::byte *arena) {
  std::size_t elementBytes = sizeOf(tensor.type);
  std::vector<std::byte> dense;
  if (ownsTile(program, tensor, world.rank)) {
    dense.resize(tileOf(program, tensor, world.rank).elements() * elementBytes);
    device.copyOut(dense.data(),
                   arena + tensor.offsets[program.classOfRank[world.rank]],
                   dense.size());
  }
  std::vector<std::vector<std::byte>> tiles =
      world.gather(dense.data(), dense.size());
  if (world.rank != 0)
    return {};
  std::vector<std::byte> whole(elementsOf(tensor.dims) * elementBytes);
  for (int rank = 0; rank < world.size; ++rank)
    if (ownsTile(program, tensor, rank))
      placeTile(whole.data(), tiles[rank].data(), tensor.dims,
                tileOf(program, tensor, rank), elementBytes);
  return whole;
}

void partita::saveTensors(const Program &program,
                          const std::vector<const Tensor *> &tensors,
                          const std::string &prefix, const std::string &path,
                          World &world, Device &device, const std::byte *arena,
                          float factor) {
  SafetensorsWriter writer;
  if (world.rank == 0)
    writer = beginTensorFile(program, tensors, prefix, path);
  for (const Tensor *tensor : tensors) {
    std::vector<std::byte> whole =
        gatherTensor(program, *tensor, world, device, arena);
    if (factor != 1)
      for (std::size_t at = 0; at < whole.size(); at += sizeof(float)) {
        float value;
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

namespace {

/// FNV-1a, 64 bits: enough to tell copies apart that should be equal.
std::uint64_t hashOf(const std::vector<std::byte> &bytes) {
  std::uint64_t hash = 14695981039346656037u;
  for (std::byte byte : bytes)
    hash = (hash ^ static_cast<std::uint64_t>(byte)) * 1099511628211u;
  return hash;
}

} // namespace

const Tensor *partita::findDifferingCopy(
    const Program &program, const std::vector<const Tensor *> &tensors,
    World &world, Device &device, const std::byte *arena) {
  // What each tensor's tile hashes to on this rank, then on all of them.
  std::vector<std::uint64_t> hashes;
  for (const Tensor *tensor : tensors) {
    if (!hasTile(program, *tensor, world.rank)) {
      hashes.push_back(0);
      continue;
    }
    std::vector<std::byte> dense(
        tileOf(program, *tensor, world.rank).elements() * sizeOf(tensor->type));
    device.copyOut(dense.data(),
                   arena + tensor->offsets[program.classOfRank[world.rank]],
                   dense.size());
    hashes.push_back(hashOf(dense));
  }
  std::vector<std::vector<std::byte>> all =
      world.gather(hashes.data(), hashes.size() * sizeof(std::uint64_t));
  // One more than the index of the first difference; 0 for none.
  std::int64_t differing = 0;
  for (std::size_t i = 0; i < tensors.size() && !all.empty() && !differing;
       ++i) {
    std::map<std::pair<Dims, Dims>, std::uint64_t> hashOfTile;
    for (int rank = 0; rank < world.size && !differing; ++rank) {
      if (!hasTile(program, *tensors[i], rank))
        continue;
      std::uint64_t hash = 0;
      std::memcpy(&hash, all[rank].data() + i * sizeof(hash), sizeof(hash));
      Tile tile = tileOf(program, *tensors[i], rank);
      auto [it, isFirst] =
          hashOfTile.try_emplace({tile.start, tile.size}, hash);
      if (!isFirst && it->second != hash)
        differing = static_cast<std::int64_t>(i) + 1;
    }
  }
  world.maximum(&differing, 1);
  return differing ? tensors[differing - 1] : nullptr;
}
