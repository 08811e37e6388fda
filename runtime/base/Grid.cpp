//===- Grid.cpp - Ranks and groups in the process grid --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/Grid.h"

#include <algorithm>
#include <numeric>

using namespace partita;

/// The size of an axis for the ranks with index `first` on the first axis.
static int sizeOfAxisAt(const GridAxis &axis, int first) {
  bool exists =
      axis.on.empty() || std::count(axis.on.begin(), axis.on.end(), first) > 0;
  return exists ? axis.size : 1;
}

/// The number of those ranks.
static int countRanksAt(const std::vector<GridAxis> &grid, int first) {
  int ranks = 1;
  for (std::size_t axis = 1; axis < grid.size(); ++axis)
    ranks *= sizeOfAxisAt(grid[axis], first);
  return ranks;
}

static bool isRagged(const std::vector<GridAxis> &grid) {
  return std::any_of(grid.begin(), grid.end(),
                     [](const GridAxis &axis) { return !axis.on.empty(); });
}

int partita::countRanks(const std::vector<GridAxis> &grid) {
  if (grid.empty())
    return 1;
  if (!isRagged(grid))
    return grid.front().size * countRanksAt(grid, 0);
  int ranks = 0;
  for (int first = 0; first < grid.front().size; ++first)
    ranks += countRanksAt(grid, first);
  return ranks;
}

std::vector<int> partita::coordinatesOf(const std::vector<GridAxis> &grid,
                                        int rank) {
  std::vector<int> coordinates(grid.size());
  int first = 0;
  if (isRagged(grid))
    while (rank >= countRanksAt(grid, first))
      rank -= countRanksAt(grid, first++);
  for (std::size_t axis = grid.size(); axis-- > 0;) {
    int size = sizeOfAxisAt(grid[axis], first);
    coordinates[axis] = rank % size + (axis == 0 ? first : 0);
    rank /= size;
  }
  return coordinates;
}

int partita::pipeRankOf(const Program &program, int rank) {
  return program.placement.empty() ? 0 : coordinatesOf(program.grid, rank)[0];
}

std::vector<int> partita::ranksByDevice(const Program &program) {
  std::vector<int> ranks(program.ranks());
  std::iota(ranks.begin(), ranks.end(), 0);
  if (program.devices.size() == ranks.size())
    std::stable_sort(ranks.begin(), ranks.end(), [&](int a, int b) {
      return program.devices[a] < program.devices[b];
    });
  return ranks;
}

std::vector<int>
partita::axisIndices(const std::vector<GridAxis> &grid,
                     std::initializer_list<const char *> axes) {
  std::vector<int> indices;
  for (const char *name : axes) {
    auto found =
        std::find_if(grid.begin(), grid.end(),
                     [&](const GridAxis &axis) { return axis.name == name; });
    if (found == grid.end())
      throw Error(std::string("the grid has no axis '") + name + "'");
    indices.push_back(static_cast<int>(found - grid.begin()));
  }
  std::sort(indices.begin(), indices.end());
  indices.erase(std::unique(indices.begin(), indices.end()), indices.end());
  return indices;
}

std::vector<int> partita::groupOf(const std::vector<GridAxis> &grid, int rank,
                                  std::initializer_list<const char *> axes) {
  return groupAlong(grid, rank, axisIndices(grid, axes));
}

std::vector<int> partita::groupAlong(const std::vector<GridAxis> &grid,
                                     int rank, const std::vector<int> &axes) {
  auto placeOutside = [&](int of) {
    std::vector<int> coordinates = coordinatesOf(grid, of);
    for (int axis : axes)
      coordinates[axis] = 0;
    return coordinates;
  };
  std::vector<int> members, mine = placeOutside(rank);
  for (int other = 0, ranks = countRanks(grid); other < ranks; ++other)
    if (placeOutside(other) == mine)
      members.push_back(other);
  return members;
}

std::string partita::rankList(const std::vector<int> &ranks, std::size_t most) {
  std::string text;
  std::size_t runs = 0;
  for (std::size_t i = 0; i < ranks.size(); ++runs) {
    std::size_t end = i + 1;
    while (end < ranks.size() && ranks[end] == ranks[end - 1] + 1)
      ++end;
    if (runs == most) {
      text += ", ...";
      break;
    }
    text += (text.empty() ? "" : ", ") + std::to_string(ranks[i]);
    if (end - i > 1)
      text += "-" + std::to_string(ranks[end - 1]);
    i = end;
  }
  return (ranks.size() == 1 ? "rank " : "ranks ") + text;
}
