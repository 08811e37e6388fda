//===- Layout.cpp - Where the elements of a tensor live -------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Layout.h explains layouts and their terms. This file has ranges and boxes
// first, then the grid, and then cuts and the canonical form of layouts.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Layout.h"
#include <algorithm>
#include <numeric>

using namespace partita::dist;

Range partita::dist::intersect(Range a, Range b) {
  int64_t begin = std::max(a.begin, b.begin);
  int64_t end = std::min(a.end, b.end);
  if (end < begin)
    begin = end = std::clamp(begin, a.begin, std::max(a.begin, a.end));
  return {begin, end};
}

bool partita::dist::isEmpty(const Box &box) {
  return std::any_of(box.begin(), box.end(),
                     [](Range range) { return range.empty(); });
}

int64_t partita::dist::elementsOf(const Box &box) {
  int64_t elements = 1;
  for (Range range : box)
    elements *= range.size();
  return elements;
}

Box partita::dist::intersect(const Box &a, const Box &b) {
  Box result;
  for (size_t i = 0; i < a.size(); ++i)
    result.push_back(intersect(a[i], b[i]));
  return result;
}

std::vector<Box> partita::dist::subtract(const Box &box, const Box &hole) {
  Box common = intersect(box, hole), rest = box;
  if (isEmpty(common))
    return isEmpty(box) ? std::vector<Box>() : std::vector<Box>{box};
  std::vector<Box> parts;
  for (size_t d = 0; d < box.size(); ++d) {
    for (Range side : {Range{box[d].begin, common[d].begin},
                       Range{common[d].end, box[d].end}}) {
      rest[d] = side;
      if (!side.empty())
        parts.push_back(rest);
    }
    rest[d] = common[d];
  }
  return parts;
}

//===----------------------------------------------------------------------===//
// Grid
//===----------------------------------------------------------------------===//

int64_t Grid::numRanks() const {
  int64_t ranks = 0;
  for (const Grid &each : pipeRanks)
    ranks += each.numRanks();
  if (ranks > 0)
    return ranks;
  ranks = 1;
  for (int64_t size : sizes)
    ranks *= size;
  return ranks;
}

int64_t Grid::coordinate(int64_t rank, int axis) const {
  for (size_t i = 0; i < pipeRanks.size(); rank -= pipeRanks[i++].numRanks())
    if (rank < pipeRanks[i].numRanks())
      return axis == 0 ? int64_t(i) : pipeRanks[i].coordinate(rank, axis);
  for (size_t i = sizes.size(); i-- > static_cast<size_t>(axis) + 1;)
    rank /= sizes[i];
  return rank % sizes[axis];
}

std::vector<int64_t> Grid::coordinates(int64_t rank) const {
  std::vector<int64_t> result(sizes.size());
  if (!pipeRanks.empty()) {
    for (size_t i = 0; i < sizes.size(); ++i)
      result[i] = coordinate(rank, int(i));
    return result;
  }
  for (size_t i = sizes.size(); i-- > 0;) {
    result[i] = rank % sizes[i];
    rank /= sizes[i];
  }
  return result;
}

int64_t Grid::rankOf(const std::vector<int64_t> &coordinates) const {
  int64_t rank = 0;
  if (pipeRanks.empty()) {
    for (size_t i = 0; i < sizes.size(); ++i)
      rank = rank * sizes[i] + coordinates[i];
    return rank;
  }
  // The remainder drops the coordinates of axes that the pipeline rank lacks.
  const std::vector<int64_t> &own = pipeRanks[coordinates[0]].sizes;
  for (size_t i = 0; i < own.size(); ++i)
    rank = rank * own[i] + coordinates[i] % own[i];
  for (int64_t before = 0; before < coordinates[0]; ++before)
    rank += pipeRanks[before].numRanks();
  return rank;
}

int64_t Grid::partsOf(const std::vector<int> &axes) const {
  int64_t parts = 1;
  for (int axis : axes)
    parts *= sizes[axis];
  return parts;
}

int64_t Grid::partOf(int64_t rank, const std::vector<int> &axes) const {
  int64_t part = 0;
  for (int axis : axes)
    part = part * sizes[axis] + coordinate(rank, axis);
  return part;
}

//===----------------------------------------------------------------------===//
// Cuts and layouts
//===----------------------------------------------------------------------===//

/// Returns a function from a part's number to its range. Parts consist of whole
/// blocks. The first `blocks mod parts` of them hold one block more than the
/// others, and parts may be empty.
///
///     size 64, parts 3:  [0, 22) [22, 43) [43, 64)
///     size 2, parts 4:   [0, 1)  [1, 2)   [2, 2)   [2, 2)
static auto balancedShards(int64_t size, int64_t parts, int64_t block) {
  int64_t least = size / block / parts, larger = size / block % parts;
  return [=](int64_t part) {
    int64_t begin = part * least + std::min(part, larger);
    return Range{block * begin, block * (begin + least + (part < larger))};
  };
}

static std::vector<Range> balanced(int64_t size, int64_t parts, int64_t block) {
  auto shardOf = balancedShards(size, parts, block);
  std::vector<Range> ranges(parts);
  for (int64_t part = 0; part < parts; ++part)
    ranges[part] = shardOf(part);
  return ranges;
}

Range DimCut::rangeOf(int64_t size, int64_t parts, int64_t part) const {
  if (!ranges.empty())
    return part < static_cast<int64_t>(ranges.size()) ? ranges[part]
                                                      : Range{size, size};
  return balancedShards(size, parts, block)(part);
}

bool Layout::isCut() const {
  return std::any_of(dims.begin(), dims.end(),
                     [](const DimCut &cut) { return !cut.axes.empty(); });
}

Box partita::dist::boxOf(const Grid &grid, const Layout &layout,
                         const Sizes &sizes, int64_t rank) {
  Box box;
  box.reserve(sizes.size());
  for (size_t d = 0; d < sizes.size(); ++d) {
    const DimCut &cut = layout.dims[d];
    if (cut.axes.empty())
      box.push_back({0, sizes[d]});
    else
      box.push_back(cut.rangeOf(sizes[d], grid.partsOf(cut.axes),
                                grid.partOf(rank, cut.axes)));
  }
  return box;
}

std::vector<Range> partita::dist::rangesOf(const Grid &grid, const DimCut &cut,
                                           int64_t size) {
  int64_t parts = grid.partsOf(cut.axes);
  if (cut.axes.empty())
    return {{0, size}};
  if (cut.ranges.empty())
    return balanced(size, parts, cut.block);
  std::vector<Range> ranges = cut.ranges;
  ranges.resize(parts, {size, size});
  return ranges;
}

bool partita::dist::isTiling(const Grid &grid, const Layout &layout,
                             const Sizes &sizes) {
  for (size_t d = 0; d < sizes.size(); ++d) {
    std::vector<Range> ranges = rangesOf(grid, layout.dims[d], sizes[d]);
    std::erase_if(ranges, [](Range range) { return range.empty(); });
    std::sort(ranges.begin(), ranges.end());
    if (!tilesInOrder(ranges, sizes[d]))
      return false;
  }
  return true;
}

bool partita::dist::tilesInOrder(const std::vector<Range> &ranges,
                                 int64_t size) {
  int64_t end = 0;
  for (Range range : ranges) {
    if (range.begin != end || range.end < range.begin)
      return false;
    end = range.end;
  }
  return end == size;
}

namespace {

/// Whether two ranges hold the same indices. All empty ranges count as equal.
bool sameRange(Range a, Range b) { return (a.empty() && b.empty()) || a == b; }

bool sameRanges(const std::vector<Range> &a, const std::vector<Range> &b) {
  return std::equal(a.begin(), a.end(), b.begin(), b.end(), sameRange);
}

/// Leaves out axes of size 1.
std::vector<int> realAxes(const Grid &grid, const std::vector<int> &axes) {
  std::vector<int> result;
  for (int axis : axes)
    if (grid.sizes[axis] > 1)
      result.push_back(axis);
  return result;
}

/// Returns the simplest cut with the same parts: balanced if possible, else
/// balanced in blocks, else a table.
DimCut simplify(const Grid &grid, const DimCut &cut, int64_t size) {
  DimCut result;
  result.axes = realAxes(grid, cut.axes);
  bool isBalanced = cut.ranges.empty() && cut.block == 1;
  if (result.axes.empty() || isBalanced)
    return result;
  std::vector<Range> ranges = rangesOf(grid, cut, size);
  int64_t parts = ranges.size();
  if (sameRanges(ranges, balanced(size, parts, 1)))
    return result;
  int64_t block = size;
  for (Range range : ranges)
    if (!range.empty())
      block = std::gcd(block, std::gcd(range.begin, range.end));
  if (block > 1 && sameRanges(ranges, balanced(size, parts, block))) {
    result.block = block;
    return result;
  }
  // So that equal tables compare equal, each empty part is placed at the end of
  // the part before it.
  int64_t end = 0;
  for (Range &range : ranges) {
    if (range.empty())
      range = {end, end};
    end = range.end;
  }
  result.ranges = std::move(ranges);
  return result;
}

} // namespace

Layout partita::dist::simplify(const Grid &grid, Layout layout,
                               const Sizes &sizes) {
  for (size_t d = 0; d < sizes.size(); ++d)
    layout.dims[d] = ::simplify(grid, layout.dims[d], sizes[d]);
  layout.partial = realAxes(grid, layout.partial);
  layout.varying = realAxes(grid, layout.varying);
  if (layout.partial.empty())
    layout.combine = Combine::none;
  return layout;
}

bool partita::dist::sameBoxes(const Grid &grid, const Layout &a,
                              const Layout &b, const Sizes &sizes) {
  for (size_t d = 0; d < sizes.size(); ++d) {
    DimCut x = ::simplify(grid, a.dims[d], sizes[d]);
    DimCut y = ::simplify(grid, b.dims[d], sizes[d]);
    if (x == y)
      continue;
    // Different cuts can still give the same ranges. For example, a table that
    // gives every rank the whole dimension equals no cut at all.
    std::vector<Range> left = rangesOf(grid, x, sizes[d]);
    std::vector<Range> right = rangesOf(grid, y, sizes[d]);
    for (int64_t rank = 0, ranks = grid.numRanks(); rank < ranks; ++rank)
      if (!sameRange(left[grid.partOf(rank, x.axes)],
                     right[grid.partOf(rank, y.axes)]))
        return false;
  }
  return true;
}
