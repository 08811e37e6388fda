//===- Messages.cpp - Who sends what between stages -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/Messages.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/SPMD/IR/SPMDDialect.h"

using namespace mlir;

namespace partita::dist {

/// Of the ranks that hold the same shard, a receiver asks the one with its own
/// coordinates. Receivers that lack such an axis take turns.
static bool isChosenReplica(GridAttr grid, LayoutAttr layout, int64_t sender,
                            int64_t receiver) {
  int64_t from = grid.getCoordinate(sender, 0),
          to = grid.getCoordinate(receiver, 0);
  for (int axis = 1; axis < int(grid.getAxes().size()); ++axis) {
    auto shards = [&](ArrayAttr dim) {
      return llvm::is_contained(dim, grid.getAxes()[axis]);
    };
    if (!grid.hasAxisOn(axis, from) || llvm::any_of(layout.getDims(), shards))
      continue;
    int64_t wanted = grid.hasAxisOn(axis, to)
                         ? grid.getCoordinate(receiver, axis)
                         : receiver % grid.getSizes()[axis];
    if (grid.getCoordinate(sender, axis) != wanted)
      return false;
  }
  return true;
}

std::vector<Piece> piecesOfMessage(Operation *end, int64_t rank) {
  GridAttr grid = gridOf(end);
  auto reshard = end->getAttrOfType<spmd::ReshardAttr>("reshard");
  bool sends = isa<spmd::SendOp>(end);
  int64_t other = spmd::numberOf(end, "pipe_rank");
  int64_t first = grid.getFirstRank(other), last = grid.getFirstRank(other + 1);
  // Under equal layouts, the only peer has the rank's own coordinates.
  if (!grid.isRagged() && reshard.getFrom() == reshard.getTo()) {
    first += rank % (last - first);
    last = first + 1;
  }

  auto shardOf = [&](int64_t of, bool isSender) {
    return boxOf(grid, isSender ? reshard.getFrom() : reshard.getTo(),
                 reshard.getGlobal(), of);
  };
  Box own = shardOf(rank, sends);
  std::vector<Piece> pieces;
  for (int64_t peer = first; peer < last; ++peer) {
    Box common = intersect(own, shardOf(peer, !sends));
    if (isEmpty(common) ||
        !isChosenReplica(grid, reshard.getFrom(), sends ? rank : peer,
                         sends ? peer : rank))
      continue;
    for (auto [range, shard] : llvm::zip_equal(common, own))
      range = {range.begin - shard.begin, range.end - shard.begin};
    pieces.push_back({peer, std::move(common)});
  }
  llvm::stable_sort(
      pieces, [](const Piece &a, const Piece &b) { return a.box < b.box; });
  return pieces;
}

} // namespace partita::dist
