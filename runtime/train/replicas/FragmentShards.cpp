//===- FragmentShards.cpp - A rank's shard of each fragment ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "train/replicas/FragmentShards.h"

#include "base/Replicas.h"
#include "device/stream/AtOnceStream.h"
#include "step/Chunks.h"
#include "train/state/Variables.h"

#include <map>
#include <set>

using namespace partita;

static Error contradiction(const Program &program, const std::string &what) {
  return Error("the tables of program '" + program.name +
               "' contradict each other: " + what);
}

FragmentShards::FragmentShards(const Program &program, const Rank &rank,
                               World &world)
    : program(program), rank(rank),
      site(world.communicator(
          ranksOfReplica(program, replicaOf(program, rank.index)))) {
  std::map<std::string, const Tensor *> parameters;
  for (const Variable &variable : program.variables)
    if (variable.role == Role::parameter)
      parameters[variable.tensor.name] = &variable.tensor;
  std::int64_t end = 0;
  for (const auto &parts : program.gossip->outer->fragments) {
    Fragment &fragment = fragments.emplace_back();
    for (const OuterStep::Part &part : parts) {
      auto found = parameters.find(part.parameter);
      if (found == parameters.end())
        throw contradiction(program, "it mixes '" + part.parameter +
                                         "', which is no parameter");
      addPart(*found->second, {part.begin, part.end}, fragment);
    }
    fragment.range.begin = end;
    for (const Piece &piece : fragment.owned)
      end += piece.range.size();
    fragment.range.end = end;
  }
}

void FragmentShards::addPart(const Tensor &tensor, Range part,
                             Fragment &fragment) const {
  if (!hasTile(program, tensor, rank.index))
    return;
  // The first replica stands for all, so that counterparts surely agree.
  std::vector<int> ranks = ranksOfReplica(program, /*replica=*/0);
  Tile tile = tileOf(program, tensor, rank.index);
  std::map<int, Range> held;
  std::set<std::int64_t> bounds;
  for (int place = 0; place < int(ranks.size()); ++place) {
    Range range = shardOf(program, tensor, ranks[place]).range;
    if (range.size() == 0 ||
        tileOf(program, tensor, ranks[place]).start != tile.start)
      continue;
    held[place] = range;
    bounds.insert({range.begin, range.end});
  }
  if (held.count(place()) == 0)
    return;
  LocalShard own = shardOf(program, tensor, rank.index);
  if (own.range.begin != held[place()].begin ||
      own.range.end != held[place()].end)
    throw contradiction(program,
                        "replicas shard '" + tensor.name + "' differently");

  // The same ranks hold all elements between two bounds. They take stripes of
  // these in turn, which divides every fragment evenly, wherever it is cut.
  constexpr std::int64_t kStripe = 1 << 18;
  Range inTile = rangeInShard(tensor.dims, tile, part);
  for (auto bound = bounds.find(own.range.begin); *bound < own.range.end;
       ++bound) {
    Range common{*bound, *std::next(bound)}, wanted = common.within(inTile);
    std::vector<int> holders;
    for (auto [holder, range] : held)
      if (range.within(common).size() > 0)
        holders.push_back(holder);
    auto count = std::int64_t(holders.size());
    std::int64_t stripe =
        count == 1 ? common.size()
                   : std::min(kStripe, (common.size() + count - 1) / count);
    while (wanted.size() > 0) {
      std::int64_t number = (wanted.begin - common.begin) / stripe;
      Range range = wanted.within({0, common.begin + (number + 1) * stripe});
      int owner = holders[number % count];
      (owner == place() ? fragment.owned : fragment.borrowed)
          .push_back({&tensor, range, owner, holders,
                      own.offset + (range.begin - own.range.begin) *
                                       std::int64_t(sizeOf(tensor.type))});
      wanted.begin = range.end;
    }
  }
}

void FragmentShards::identify(Digest &digest) const {
  // Pieces that only a fragment's end divides count as one.
  const Piece *last = nullptr;
  for (const Fragment &fragment : fragments)
    for (const Piece &piece : fragment.owned) {
      if (!last || last->tensor != piece.tensor ||
          last->range.end != piece.range.begin)
        digest.add(piece.tensor->name + " from " +
                   std::to_string(piece.range.begin) + " after " +
                   std::to_string(last ? last->range.end : 0));
      last = &piece;
    }
  digest.add(std::to_string(elements()));
}

void FragmentShards::read(int fragment, float *values) const {
  for (const Piece &piece : fragments[fragment].owned) {
    readFloats(rank, piece.offset, piece.tensor->type, values,
               piece.range.size());
    values += piece.range.size();
  }
}

void FragmentShards::write(int fragment, const float *values) {
  PeerMessages messages;
  for (const Piece &piece : fragments[fragment].owned) {
    writeFloats(rank, piece.offset, piece.tensor->type, values,
                piece.range.size());
    for (int holder : piece.holders)
      if (holder != place())
        messages.push_back({/*isSend=*/true, holder,
                            const_cast<float *>(values), DType::f32,
                            piece.range.size()});
    values += piece.range.size();
  }
  const std::vector<Piece> &borrowed = fragments[fragment].borrowed;
  std::vector<std::vector<float>> received;
  received.reserve(borrowed.size());
  for (const Piece &piece : borrowed)
    messages.push_back({/*isSend=*/false, piece.owner,
                        received.emplace_back(piece.range.size()).data(),
                        DType::f32, piece.range.size()});
  AtOnceStream stream(rank.device);
  site->transfer(stream, std::move(messages));
  for (std::size_t i = 0; i < borrowed.size(); ++i)
    writeFloats(rank, borrowed[i].offset, borrowed[i].tensor->type,
                received[i].data(), borrowed[i].range.size());
}

void FragmentShards::round(int fragment, float *values,
                           const RoundingNoise &noise) const {
  std::int64_t at = 0;
  for (const Piece &piece : fragments[fragment].owned) {
    std::int64_t begin = std::exchange(at, at + piece.range.size());
    if (piece.tensor->type == DType::bf16)
      for (std::int64_t i = begin; i < at; ++i)
        values[i] = widenBf16(roundToBf16(values[i], noise(std::uint32_t(i))));
  }
}
