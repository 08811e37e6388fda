//===- Pieces.cpp - Which rank snapshots which part of the state ----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "step/Pieces.h"

#include "base/Replicas.h"

#include <cstring>
#include <map>
#include <tuple>

using namespace partita;

Range partita::currentRange(const Program &program, const Variable &variable,
                            const Rank &rank, const LocalShard &shard,
                            const std::vector<OwnedShard> &owned) {
  const Tensor &tensor = variable.tensor;
  const std::byte *start = rank.addressOf(shard.offset);
  auto indexOf = [&](const void *address) {
    return (static_cast<const std::byte *>(address) - start) /
           std::int64_t(sizeOf(tensor.type));
  };
  for (const OwnedShard &each : owned)
    if (each.buffer <= start && start < each.bufferEnd)
      return shard.range.within({indexOf(each.begin), indexOf(each.end)});
  // Running statistics are few, and all come from one rank's samples.
  bool isCurrent = variable.role == Role::state
                       ? ownsTileOfReplica(program, tensor, rank.index)
                       : hasTile(program, tensor, rank.index);
  return isCurrent ? shard.range : Range();
}

std::vector<Piece> partita::gatherPieces(const std::vector<Piece> &mine,
                                         World &world) {
  std::vector<Piece> all;
  for (const std::vector<std::byte> &list :
       world.gather(mine.data(), mine.size() * sizeof(Piece)))
    for (std::size_t at = 0; at < list.size(); at += sizeof(Piece))
      std::memcpy(&all.emplace_back(), &list[at], sizeof(Piece));
  std::uint64_t count = all.size();
  world.broadcast(&count, sizeof(count), /*root=*/0);
  all.resize(count);
  if (count > 0)
    world.broadcast(all.data(), count * sizeof(Piece), /*root=*/0);
  return all;
}

static std::int64_t widthOfPiece(const Program &program, const Piece &piece) {
  return std::int64_t(sizeOf(program.variables[piece.variable].tensor.type));
}

std::vector<Piece> partita::dividePieces(const Program &program,
                                         const std::vector<Piece> &held,
                                         Keeping keeping) {
  using Copies = std::vector<const Piece *>;
  std::map<
      std::tuple<int, std::int64_t, Dims, Dims, std::int64_t, std::int64_t>,
      Copies>
      byElements;
  for (const Piece &piece : held) {
    Tile tile =
        tileOf(program, program.variables[piece.variable].tensor, piece.worker);
    byElements[{replicaOf(program, piece.rank), piece.variable, tile.start,
                tile.size, piece.range.begin, piece.range.end}]
        .push_back(&piece);
  }

  // All that the same ranks hold is divided as one sequence, so that few
  // tensors are cut and a rank's ranges of a file are long.
  struct Common {
    std::vector<const Copies *> pieces;
    std::int64_t bytes = 0;
  };
  std::map<std::vector<int>, Common> byHolders;
  std::int64_t allBytes = 0;
  for (const auto &[elements, copies] : byElements) {
    std::vector<int> holders;
    holders.reserve(copies.size());
    for (const Piece *copy : copies)
      holders.push_back(copy->rank);
    std::int64_t bytes =
        copies.front()->range.size() * widthOfPiece(program, *copies.front());
    Common &common = byHolders[holders];
    common.pieces.push_back(&copies);
    common.bytes += bytes;
    allBytes += bytes;
  }

  constexpr std::int64_t kMostWholeBytes = 32 << 20;
  bool isWhole = keeping == Keeping::first ||
                 (keeping == Keeping::automatic && program.placement.empty() &&
                  allBytes <= kMostWholeBytes);
  std::vector<Piece> kept;
  for (const auto &[holders, common] : byHolders) {
    auto keepers = std::int64_t(isWhole ? 1 : holders.size());
    std::int64_t share = (common.bytes + keepers - 1) / keepers, before = 0;
    for (const Copies *copies : common.pieces) {
      Range all = copies->front()->range;
      std::int64_t width = widthOfPiece(program, *copies->front());
      auto beginOf = [&](std::int64_t keeper) {
        return all.begin + (keeper * share - before + width - 1) / width;
      };
      for (std::int64_t keeper = 0; keeper < keepers; ++keeper) {
        Piece piece = *(*copies)[keeper];
        piece.range = all.within({beginOf(keeper), beginOf(keeper + 1)});
        if (piece.range.size() > 0)
          kept.push_back(piece);
      }
      before += all.size() * width;
    }
  }
  return kept;
}
