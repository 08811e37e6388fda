//===- Grid.cpp - Ranks and groups in the process grid --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "base/Grid.h"

#include <algorithm>
#include <utility>

using namespace partita;

std::vector<int> partita::coordinatesOf(const std::vector<GridAxis> &grid,
                                        int rank) {
  std::vector<int> coordinates(grid.size());
  for (std::size_t axis = grid.size(); axis-- > 0;) {
    coordinates[axis] = rank % grid[axis].size;
    rank /= grid[axis].size;
  }
  return coordinates;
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
  std::vector<int> members = {rank}, mine = coordinatesOf(grid, rank);
  for (int axis : axes) {
    int stride = 1;
    for (std::size_t inner = axis + 1; inner < grid.size(); ++inner)
      stride *= grid[inner].size;
    for (int member : std::exchange(members, {}))
      for (int index = 0; index < grid[axis].size; ++index)
        members.push_back(member + (index - mine[axis]) * stride);
  }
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
