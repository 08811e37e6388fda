//===- Variables.cpp - Saves and compares the variables ---------*- C++ -*-===//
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

#include "train/state/Variables.h"

#include "base/Replicas.h"
#include "io/ArrayView.h"
#include "io/TrainingNotes.h"
#include "partita/bfloat16.h"

#include <algorithm>
#include <cstring>
#include <map>
#include <tuple>

using namespace partita;

void partita::readFloats(const Rank &rank, std::int64_t offset, DType type,
                         float *values, std::int64_t count) {
  if (count == 0)
    return;
  if (type != DType::bf16)
    return rank.read(values, offset, count * sizeof(float));
  std::vector<bfloat16> stored(count);
  rank.read(stored.data(), offset, count * sizeof(bfloat16));
  std::copy(stored.begin(), stored.end(), values);
}

void partita::writeFloats(const Rank &rank, std::int64_t offset, DType type,
                          const float *values, std::int64_t count) {
  if (count == 0)
    return;
  if (type != DType::bf16)
    return rank.write(offset, values, count * sizeof(float));
  std::vector<bfloat16> stored(values, values + count);
  rank.write(offset, stored.data(), count * sizeof(bfloat16));
}

void partita::saveGradients(const Program &program, float factor,
                            const std::string &path, World &world,
                            const Rank &rank) {
  auto isDirection = [&](const Tensor &gradient) {
    return std::count(program.directed.begin(), program.directed.end(),
                      gradient.name) > 0;
  };
  // The factor would round gradients of bf16 again, so all are saved as f32.
  SafetensorsWriter writer = announceTensors(program, {}, "", HostState());
  for (const Tensor &gradient : program.gradients)
    writer.announce((isDirection(gradient) ? "direction:" : "grad:") +
                        gradient.name,
                    DType::f32, savedDims(program, gradient));
  if (world.rank == 0)
    writer.begin(path, FileKind::output);
  for (const Tensor &gradient : program.gradients)
    gatherChunks(program, gradient, world, rank,
                 [&](std::vector<std::byte> &chunk) {
                   std::vector<float> values = floatsOf(chunk, gradient.type);
                   if (!isDirection(gradient))
                     for (float &value : values)
                       value *= factor;
                   writer.append(values.data(), values.size() * sizeof(float));
                 });
  if (world.rank == 0)
    writer.commit();
}

void partita::saveModel(const Program &program, const HostState &host,
                        std::int64_t step, const std::string &path,
                        World &world, const Rank &rank) {
  std::vector<const Tensor *> tensors = modelVariables(program, host);
  SafetensorsWriter writer = announceTensors(program, tensors, "", host);
  writer.note(kStepNote, std::to_string(step));
  if (world.rank == 0)
    writer.begin(path);
  for (const Tensor *tensor : tensors) {
    if (!host.has(*tensor))
      gatherChunks(program, *tensor, world, rank,
                   [&](std::vector<std::byte> &chunk) {
                     writer.append(chunk.data(), chunk.size());
                   });
    else if (world.rank == 0)
      host.write(*tensor, step, [&](const std::byte *data, std::size_t bytes) {
        writer.append(data, bytes);
      });
  }
  if (world.rank == 0)
    writer.commit();
}

const Tensor *partita::findDifferingCopy(const Program &program, World &world,
                                         const Rank &rank) {
  const std::vector<Variable> &variables = program.variables;
  // What each tensor's tile hashes to on this rank, then on all of them.
  std::vector<std::uint64_t> hashes(variables.size());
  for (std::size_t i = 0; i < variables.size(); ++i) {
    if (!hasTile(program, variables[i].tensor, world.rank))
      continue;
    for (Range chunk : chunksOf(variables[i].tensor)) {
      std::vector<std::byte> part =
          copyOfPart(program, variables[i].tensor, chunk, rank);
      hashes[i] =
          hashes[i] * 31 +
          std::hash<std::string_view>()(
              {reinterpret_cast<const char *>(part.data()), part.size()});
    }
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
    for (int other = 0; other < world.size && !differing; ++other) {
      if (!hasTile(program, variables[i].tensor, other))
        continue;
      std::uint64_t hash = 0;
      std::memcpy(&hash, all[other].data() + i * sizeof(hash), sizeof(hash));
      Tile tile = tileOf(program, variables[i].tensor, other);
      Range range = shardOf(program, variables[i].tensor, other).range;
      auto [it, isFirst] =
          hashOfTile.try_emplace({replicaOf(program, other), tile.start,
                                  tile.size, range.begin, range.end},
                                 hash);
      if (!isFirst && it->second != hash)
        differing = static_cast<std::int64_t>(i) + 1;
    }
  }
  world.maximum(&differing, 1);
  return differing ? &variables[differing - 1].tensor : nullptr;
}
