//===- RowShards.cpp - ZeRO shards of whole rows --------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/RowShards.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/Dist/Interfaces/ValueLayouts.h"
#include <numeric>

using namespace mlir;

namespace partita::dist {

RowShards::RowShards(nn::VariableOp parameter) : layout(layoutOf(parameter)) {
  auto sync = parameter->getAttrOfType<SyncAttr>(kSyncAttr);
  Sizes sizes = sizesOf(parameter.getTensorType());
  if (!placementsOf(sync).shardsState() || sizes.empty())
    return;
  GridAttr gridAttr = gridOf(parameter);
  Grid grid = toGrid(gridAttr);
  Layout result = toLayout(gridAttr, layout);
  while (dim + 1 < sizes.size() && sizes[dim] == 1)
    ++dim;

  // A block has so many rows that it is aligned in tiles of any width.
  block = shardMultipleOf(parameter);
  for (size_t inner = dim + 1; inner < sizes.size(); ++inner) {
    int64_t divisor = block;
    for (Range range : rangesOf(grid, result.dims[inner], sizes[inner]))
      divisor = std::gcd(divisor, range.size());
    block /= divisor;
  }

  SmallVector<StringAttr> axes =
      ShardAxes(parameter, ownerAxes(parameter)).shards;
  ShardOwners owners = ShardOwners(parameter, axes).withMultiple(block);
  DimCut rows{result.dims[dim].axes};
  for (StringAttr axis : axes)
    rows.axes.push_back(gridAttr.findAxis(axis));
  for (Range tile : rangesOf(grid, result.dims[dim], sizes[dim])) {
    int64_t begin = tile.begin;
    for (int64_t count : owners.parts(tile.size())) {
      rows.ranges.push_back({begin, begin + count});
      begin += count;
    }
  }
  if (owners.size() == 1)
    return;
  if (rows.ranges == rangesOf(grid, DimCut{rows.axes}, sizes[dim]))
    rows.ranges.clear();
  result.dims[dim] = rows;
  layout = toAttr(parameter.getContext(), gridAttr, result);
}

int64_t RowShards::multipleOf(RankedTensorType tile) const {
  if (tile.getRank() == 0)
    return 0;
  return block *
         ShapedType::getNumElements(tile.getShape().drop_front(dim + 1));
}

} // namespace partita::dist
