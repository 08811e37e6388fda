//===- WeightAverage.cpp - Puts moving averages in place of their parameters ===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "step/WeightAverage.h"

#include "base/Averages.h"
#include "base/Replicas.h"
#include "device/stream/AtOnceStream.h"
#include "step/Chunks.h"

using namespace partita;

namespace {

/// Consecutive elements of a tile, and their byte offsets in two ranks' arenas.
struct AveragePiece {
  int from, to;
  std::int64_t source, target;
  Range range;
};

} // namespace

/// Returns where each worker finds the elements of its parameter in `average`:
/// on itself if it can, and else in its replica.
static std::vector<AveragePiece> findPieces(const Program &program,
                                            const Tensor &average,
                                            const Tensor &parameter,
                                            const std::vector<Piece> &current) {
  auto width = std::int64_t(sizeOf(parameter.type));
  auto keyOf = [&](int worker) {
    Tile tile = tileOf(program, parameter, worker);
    return std::tuple(replicaOf(program, worker), tile.start, tile.size);
  };
  using Holder = std::pair<int, LocalShard>;
  std::map<decltype(keyOf(0)), std::vector<Holder>> holdersOfTile;
  for (const Piece &piece : current) {
    if (&program.variables[piece.variable].tensor != &average)
      continue;
    LocalShard shard = shardsOf(program, average, piece.rank)[piece.shard];
    shard.offset += (piece.range.begin - shard.range.begin) * width;
    shard.range = piece.range;
    holdersOfTile[keyOf(shard.worker)].emplace_back(piece.rank, shard);
  }

  std::vector<AveragePiece> pieces;
  for (int worker = 0; worker < program.workers(); ++worker) {
    LocalShard own = shardOf(program, parameter, worker);
    for (std::int64_t at = own.range.begin; at < own.range.end;) {
      const Holder *best = nullptr;
      for (const Holder &each : holdersOfTile[keyOf(worker)])
        if (each.second.range.begin <= at && at < each.second.range.end &&
            (!best ||
             std::abs(each.first - worker) < std::abs(best->first - worker)))
          best = &each;
      if (!best)
        throw Error("no rank holds all of '" + average.name + "'");
      const LocalShard &theirs = best->second;
      Range range = theirs.range.within({at, own.range.end});
      pieces.push_back({best->first, worker,
                        theirs.offset + (at - theirs.range.begin) * width,
                        own.offset + (at - own.range.begin) * width, range});
      at = range.end;
    }
  }
  return pieces;
}

WeightAverage::WeightAverage(const Program &program, const Rank &rank,
                             const std::vector<OwnedShard> &owned, World &world)
    : program(program), rank(rank) {
  std::vector<Piece> mine;
  for (const Variable &average : program.variables) {
    if (average.averageOf.empty())
      continue;
    std::int64_t number = 0;
    for (const LocalShard &shard :
         shardsOf(program, average.tensor, rank.index))
      mine.push_back({&average - program.variables.data(), number++, rank.index,
                      shard.worker,
                      currentRange(program, average, rank, shard, owned)});
  }
  current = gatherPieces(mine, world);
  members = ranksOfModel(program, rank.index);
  group = world.communicator(members);
}

void WeightAverage::copy(const Tensor &average, const Tensor &parameter,
                         const std::function<void()> &progressed) {
  auto width = std::int64_t(sizeOf(parameter.type));
  std::vector<AveragePiece> pieces =
      findPieces(program, average, parameter, current);
  std::int64_t longest = 0;
  bool isLocal = true;
  for (const AveragePiece &piece : pieces) {
    longest = std::max(longest, piece.range.size() * width);
    isLocal &= piece.from == piece.to;
  }
  // Both ends of a message list its pieces in this order.
  std::stable_sort(pieces.begin(), pieces.end(),
                   [](const auto &a, const auto &b) {
                     return std::pair(a.from, a.to) < std::pair(b.from, b.to);
                   });
  auto placeOf = [this](int member) {
    return std::lower_bound(members.begin(), members.end(), member) -
           members.begin();
  };
  const std::int64_t chunk = kChunkBytes / group->size() + 1;
  for (std::int64_t done = 0; done < longest; done += chunk) {
    progressed();
    auto bytesOf = [&](const AveragePiece &piece) {
      return std::clamp<std::int64_t>(piece.range.size() * width - done, 0,
                                      chunk);
    };
    std::vector<std::int64_t> sends(group->size()), awaits = sends;
    std::vector<std::uint8_t> sent, own;
    for (const AveragePiece &piece : pieces) {
      std::int64_t bytes = bytesOf(piece);
      if (bytes > 0 && piece.from == rank.index && piece.to == rank.index) {
        own.resize(bytes);
        rank.read(own.data(), piece.source + done, bytes);
        rank.write(piece.target + done, own.data(), bytes);
      } else if (bytes > 0 && piece.from == rank.index) {
        sent.resize(sent.size() + bytes);
        rank.read(&sent[sent.size() - bytes], piece.source + done, bytes);
        sends[placeOf(piece.to)] += bytes;
      } else if (piece.to == rank.index) {
        awaits[placeOf(piece.from)] += bytes;
      }
    }
    if (isLocal)
      continue;
    std::vector<std::uint8_t> received(Counts(awaits).total());
    AtOnceStream stream(rank.device);
    group->exchange(stream, sent.data(), sends, received.data(), awaits);
    const std::uint8_t *next = received.data();
    for (const AveragePiece &piece : pieces)
      if (piece.to == rank.index && piece.from != rank.index &&
          bytesOf(piece) > 0) {
        rank.write(piece.target + done, next, bytesOf(piece));
        next += bytesOf(piece);
      }
  }
}

void WeightAverage::replaceParameters(const std::function<void()> &progressed) {
  for (const Variable &average : program.variables) {
    if (average.averageOf.empty())
      continue;
    const Tensor &parameter = averagedBy(program, average).tensor;
    if (LocalShard shard = shardOf(program, parameter, rank.index);
        shard.range.size() > 0) {
      auto &[offset, bytes] = kept.emplace_back(
          shard.offset, shard.range.size() * sizeOf(parameter.type));
      rank.read(bytes.data(), offset, bytes.size());
    }
    copy(average.tensor, parameter, progressed);
  }
}

void WeightAverage::restoreParameters() {
  for (const auto &[offset, bytes] : std::exchange(kept, {}))
    rank.write(offset, bytes.data(), bytes.size());
}
