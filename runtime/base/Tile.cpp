//===- Tile.cpp - The part of a tensor that a rank holds --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Implements Tile.h. Tiles are copied in runs that are contiguous in both
// places, which is the whole tile where only the outermost dimension is cut.
//
//===----------------------------------------------------------------------===//

#include "base/Tile.h"

#include "base/ServerGroups.h"

#include <algorithm>
#include <numeric>
#include <utility>

using namespace partita;

/// Whether the split leaves a dimension as it is.
static bool isWhole(const Split &split) {
  return split.axes.empty() && split.ranges.empty();
}

Tile partita::tileOf(const std::vector<GridAxis> &grid, const Dims &dims,
                     const std::vector<Split> &splits, int rank) {
  std::vector<int> coordinates = coordinatesOf(grid, rank);
  Tile tile{Dims(dims.size(), 0), dims};
  for (std::size_t dim = 0; dim < splits.size(); ++dim) {
    const Split &split = splits[dim];
    if (isWhole(split))
      continue;
    int part = 0;
    for (int axis : split.axes)
      part = part * grid[axis].size + coordinates[axis];
    auto [begin, end] = split.range(part);
    tile.start[dim] = begin;
    tile.size[dim] = end - begin;
  }
  return tile;
}

Tile partita::tileOf(const Program &program, const Tensor &tensor, int rank) {
  return tileOf(program.grid, tensor.dims, tensor.splits, rank);
}

Tile partita::commonTile(const Tile &a, const Tile &b) {
  Tile common;
  for (std::size_t dim = 0; dim < a.start.size(); ++dim) {
    std::int64_t begin = std::max(a.start[dim], b.start[dim]);
    std::int64_t end =
        std::min(a.start[dim] + a.size[dim], b.start[dim] + b.size[dim]);
    common.start.push_back(begin);
    common.size.push_back(std::max<std::int64_t>(0, end - begin));
  }
  return common;
}

bool partita::liesInside(const Tile &inner, const Tile &outer) {
  return commonTile(inner, outer).elements() == inner.elements();
}

bool partita::hasTile(const Program &program, const Tensor &tensor, int rank) {
  return rank < program.workers() &&
         tensor.offsets[program.classOfRank[rank]] >= 0;
}

bool partita::ownsTile(const Program &program, const Tensor &tensor, int rank) {
  if (!hasTile(program, tensor, rank))
    return false;
  std::vector<int> coordinates = coordinatesOf(program.grid, rank);
  if (!program.placement.empty()) {
    // What several pipeline ranks hold belongs to the first of them.
    int first = 0;
    while (tensor.offsets[program.classOfRank[first]] < 0)
      ++first;
    coordinates[0] -= pipeRankOf(program, first);
  }
  for (const Split &split : tensor.splits)
    for (int axis : split.axes)
      coordinates[axis] = 0;
  if (tensor.bucket >= 0)
    for (int axis : program.shardedBuckets[tensor.bucket].axes)
      coordinates[axis] = 0;
  for (int coordinate : coordinates)
    if (coordinate != 0)
      return false;
  return true;
}

/// The elements of a bucket that a worker owns.
static Range ownedOf(const Program &program, const ShardedBucket &bucket,
                     int worker) {
  std::vector<int> coordinates = coordinatesOf(program.grid, worker);
  std::int64_t before = 0, own = 1, all = 1;
  for (int axis : bucket.axes) {
    before = before * program.grid[axis].size + coordinates[axis];
    all *= program.grid[axis].size;
  }
  if (!bucket.weights.empty()) {
    auto place = bucket.weights.begin() + before;
    own = *place;
    before = std::accumulate(bucket.weights.begin(), place, std::int64_t(0));
    all = std::accumulate(place, bucket.weights.end(), before);
  }
  int rankClass = program.classOfRank[worker];
  std::int64_t total = bucket.elements[rankClass];
  std::int64_t multiple =
      bucket.multiples.empty() ? bucket.multiple : bucket.multiples[rankClass];
  return {Shares::endOf(total, before, all, multiple),
          Shares::endOf(total, before + own, all, multiple)};
}

LocalShard partita::shardOf(const Program &program, const Tensor &tensor,
                            int worker) {
  int rankClass = program.classOfRank[worker];
  if (tensor.offsets[rankClass] < 0)
    return {worker, 0, {}};
  LocalShard shard{worker,
                   tensor.offsets[rankClass],
                   {0, tileOf(program, tensor, worker).elements()}};
  if (tensor.bucket < 0)
    return shard;
  Range owned = ownedOf(program, program.shardedBuckets[tensor.bucket], worker);
  std::int64_t at = tensor.bucketOffsets[rankClass];
  shard.range = shard.range.within({owned.begin - at, owned.end - at});
  if (shard.range.size() == 0)
    shard.range = {};
  else
    shard.offset += (at + shard.range.begin - owned.begin) *
                    static_cast<std::int64_t>(sizeOf(tensor.type));
  return shard;
}

std::vector<LocalShard> partita::shardsOf(const Program &program,
                                          const Tensor &tensor, int rank) {
  int rankClass = program.classOfRank[rank];
  if (hasTile(program, tensor, rank))
    return {shardOf(program, tensor, rank)};
  std::vector<LocalShard> shards;
  for (const ServedVariable &served : program.served)
    if (rank >= program.workers() && served.name == tensor.name) {
      ServerGroups groups(program, served.axes);
      for (int place = 0; place < groups.served(rank); ++place) {
        int worker = groups.leaderOf(groups.servedGroup(rank, place));
        shards.push_back({worker,
                          served.offsets[rankClass][place],
                          {0, tileOf(program, tensor, worker).elements()}});
      }
    }
  return shards;
}

const Dims &partita::savedDims(const Program &program, const Tensor &tensor) {
  for (const Variable &variable : program.variables)
    if (variable.savedDims && variable.tensor.name == tensor.name)
      return *variable.savedDims;
  return tensor.dims;
}

void partita::forRuns(
    const Dims &dims, const Tile &tile,
    const std::function<void(std::int64_t, std::int64_t, std::int64_t)> &visit,
    std::int64_t begin, std::int64_t end) {
  if (tile.elements() == 0)
    return;
  // Inner dimensions that are held completely belong to one run.
  std::size_t outer = dims.size();
  std::int64_t run = 1, stride = 1;
  while (outer > 0) {
    --outer;
    run = stride * tile.size[outer];
    bool complete = tile.size[outer] == dims[outer];
    if (!complete)
      break;
    stride *= dims[outer];
  }
  end = std::min(end, tile.elements());
  while (begin < end) {
    std::int64_t offset = 0, rest = begin;
    stride = 1;
    for (std::size_t dim = dims.size(); dim-- > 0;) {
      offset += (tile.start[dim] + rest % tile.size[dim]) * stride;
      rest /= tile.size[dim];
      stride *= dims[dim];
    }
    std::int64_t count = std::min(run - begin % run, end - begin);
    visit(offset, begin, count);
    begin += count;
  }
}

/// What is wrong with the parts of a dimension; empty when nothing is.
static std::string complaintOnParts(const Split &split, std::size_t parts,
                                    std::int64_t dim, bool mayOverlap) {
  if (!split.ranges.empty()) {
    if (!mayOverlap)
      return "may overlap, expected bounds that cover its shape";
    bool fits = split.bounds.empty() && split.ranges.size() == 2 * parts;
    for (std::size_t i = 0; fits && i < parts; ++i) {
      auto [begin, end] = split.range(static_cast<int>(i));
      fits = 0 <= begin && begin <= end && end <= dim;
    }
    return fits ? "" : "lie outside its shape";
  }
  bool covers = split.bounds.size() == parts + 1 && split.bounds.front() == 0 &&
                split.bounds.back() == dim;
  for (std::size_t i = 1; covers && i < split.bounds.size(); ++i)
    covers = split.bounds[i - 1] <= split.bounds[i];
  return covers ? "" : "do not cover its shape";
}

std::string partita::faultOfSplits(const std::vector<GridAxis> &grid,
                                   const std::string &name, const Dims &dims,
                                   const std::vector<Split> &splits,
                                   bool mayOverlap) {
  if (splits.size() > dims.size())
    return "'" + name + "' has more splits than dimensions";
  std::vector<bool> used(grid.size(), false);
  for (std::size_t dim = 0; dim < splits.size(); ++dim) {
    const Split &split = splits[dim];
    if (isWhole(split))
      continue;
    std::size_t parts = 1;
    for (int axis : split.axes) {
      if (axis < 0 || axis >= static_cast<int>(grid.size()))
        return "'" + name + "' is cut over an axis that is not there";
      // Ranks would hold the tiles along a diagonal only.
      if (used[axis] && !mayOverlap)
        return "'" + name + "' is cut twice over the axis '" + grid[axis].name +
               "'";
      used[axis] = true;
      parts *= grid[axis].size;
    }
    std::string complaint =
        complaintOnParts(split, parts, dims[dim], mayOverlap);
    if (!complaint.empty())
      return "the parts of '" + name + "' " + complaint + " " + toString(dims);
  }
  return "";
}
