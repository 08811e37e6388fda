//===- BlockMap.cpp - Which elements share a scale ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "checkpoint/BlockMap.h"

#include "partita/quantized.h"

#include <algorithm>
#include <utility>

using namespace partita;

BlockMap::Bounds BlockMap::boundsOf(const Tensor &codes) {
  Bounds bounds;
  std::int64_t elements = elementsOf(codes.dims);
  bool isAsWhole = true;
  for (std::size_t dim = 0; dim < codes.dims.size(); ++dim) {
    std::int64_t size = codes.dims[dim];
    bool isCut = dim < codes.splits.size() && !codes.splits[dim].axes.empty();
    bounds.push_back(isCut ? codes.splits[dim].bounds : Dims{0, size});
    for (std::int64_t at : bounds.back())
      isAsWhole &= at == 0 || at == size ||
                   (dim == 0 && elements / size * at % kMomentBlock == 0);
  }
  return isAsWhole ? Bounds{Dims{0, elements}} : bounds;
}

bool BlockMap::divides(const Bounds &bounds, std::int64_t elements) {
  constexpr std::size_t kMostTiles = 1 << 20;
  std::size_t tiles = 1;
  for (const Dims &dim : bounds) {
    if (dim.size() < 2 || dim.front() != 0 || dim.back() < 1 ||
        !std::is_sorted(dim.begin(), dim.end()) || elements % dim.back() != 0)
      return false;
    elements /= dim.back();
    tiles *= dim.size() - 1;
    if (tiles > kMostTiles)
      return false;
  }
  return !bounds.empty() && elements == 1;
}

BlockMap::BlockMap(Bounds bounds) : bounds(std::move(bounds)) {
  Dims tiles = {1};
  for (const Dims &dim : this->bounds)
    for (std::int64_t outer : std::exchange(tiles, {}))
      for (std::size_t part = 1; part < dim.size(); ++part)
        tiles.push_back(outer * (dim[part] - dim[part - 1]));
  for (std::int64_t elements : tiles)
    firstBlocks.push_back(firstBlocks.back() +
                          (elements + kMomentBlock - 1) / kMomentBlock);
}

void BlockMap::forBlocks(
    Range range, const std::function<void(Range, std::int64_t)> &visit) const {
  while (range.size() > 0) {
    std::int64_t rest = range.begin, count = range.size();
    std::int64_t tile = 0, tiles = 1, local = 0, stride = 1;
    for (auto dim = bounds.rbegin(); dim != bounds.rend(); ++dim) {
      std::int64_t index = rest % dim->back();
      rest /= dim->back();
      auto end = std::upper_bound(dim->begin(), dim->end(), index);
      if (dim == bounds.rbegin())
        count = std::min(count, *end - index);
      tile += (end - dim->begin() - 1) * tiles;
      tiles *= std::int64_t(dim->size()) - 1;
      local += (index - end[-1]) * stride;
      stride *= *end - end[-1];
    }
    count = std::min(count, kMomentBlock - local % kMomentBlock);
    visit({range.begin, range.begin + count},
          firstBlocks[tile] + local / kMomentBlock);
    range.begin += count;
  }
}
