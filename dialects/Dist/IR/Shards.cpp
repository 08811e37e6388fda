//===- Shards.cpp - Who owns which shard of a bucket ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Shards.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Partita/PartitaDialect.h"
#include "mlir/IR/BuiltinOps.h"
#include <numeric>

using namespace mlir;

namespace partita::dist {

template <typename AttrT>
static AttrT moduleAttribute(Operation *op, StringRef name) {
  auto module = dyn_cast<ModuleOp>(op);
  if (!module)
    module = op->getParentOfType<ModuleOp>();
  return module->getAttrOfType<AttrT>(name);
}

int64_t shardMultipleOf(Operation *op) {
  auto given = moduleAttribute<IntegerAttr>(op, kShardMultipleAttr);
  return std::max(given ? given.getInt() : 0, kUsualShardMultiple);
}

std::vector<int64_t> divideByWeights(int64_t count, ArrayRef<int64_t> weights,
                                     int64_t multiple) {
  int64_t lines = (count + multiple - 1) / multiple, sum = 0, before = 0;
  int64_t all = std::accumulate(weights.begin(), weights.end(), int64_t(0));
  std::vector<int64_t> parts;
  for (int64_t weight : weights) {
    sum += weight;
    int64_t end = std::min(count, lines * sum / all * multiple);
    parts.push_back(end - std::exchange(before, end));
  }
  return parts;
}

/// True if ranks along `axis` hold different parts of a variable.
static bool isCutAlong(Operation *variable, StringAttr axis) {
  auto layout = variable->getAttrOfType<LayoutAttr>(kLayoutAttr);
  return layout && llvm::any_of(layout.getDims(), [&](ArrayAttr dim) {
           return llvm::is_contained(dim, axis);
         });
}

SmallVector<StringAttr> replicatingAxes(Operation *variable) {
  GridAttr grid = gridOf(variable);
  SmallVector<StringAttr> axes;
  int64_t holder = holdersOf(variable).front();
  for (auto [i, axis, size] :
       llvm::enumerate(grid.getAxes(), grid.getSizes())) {
    if (size > 1 && spansAxis(variable, holder, int(i)) &&
        !isCutAlong(variable, axis))
      axes.push_back(axis);
  }
  return synchronousAxes(variable, axes);
}

SmallVector<StringAttr> ownerAxes(Operation *variable) {
  auto sync = variable->getAttrOfType<SyncAttr>(kSyncAttr);
  SmallVector<StringAttr> axes =
      synchronousAxes(variable, sync ? sync.getAxes() : std::nullopt);
  // A gradient may be partial along an axis that also cuts its variable. A
  // reshard reduces it there, and those ranks have no value in common.
  llvm::erase_if(axes,
                 [&](StringAttr axis) { return isCutAlong(variable, axis); });
  return axes.empty() ? replicatingAxes(variable) : axes;
}

int firstAxisOfGroup(GridAttr grid, int64_t ranks) {
  int first = int(grid.getAxes().size());
  int64_t size = 1;
  while (size < ranks && first > 0)
    size *= grid.getSizes()[--first];
  return size == ranks ? first : -1;
}

ShardAxes::ShardAxes(Operation *op, ArrayRef<StringAttr> axes) {
  GridAttr grid = gridOf(op);
  auto group = moduleAttribute<IntegerAttr>(op, kZeroGroupAttr);
  int first = group ? firstAxisOfGroup(grid, group.getInt()) : 0;
  for (auto [i, axis] : llvm::enumerate(grid.getAxes()))
    if (llvm::is_contained(axes, axis))
      (int(i) < first ? replicas : shards).push_back(axis);
}

ShardOwners::ShardOwners(Operation *op, ArrayRef<StringAttr> names)
    : grid(gridOf(op)), multiple(shardMultipleOf(op)) {
  int64_t owners = 1;
  for (auto [i, axis] : llvm::enumerate(grid.getAxes()))
    if (llvm::is_contained(names, axis)) {
      axes.push_back(int(i));
      owners *= grid.getSizes()[i];
    }
  auto shares = moduleAttribute<DenseI64ArrayAttr>(op, kStateSharesAttr);
  if (!shares || shares.size() != grid.getNumRanks()) {
    weights.assign(owners, 1);
    return;
  }
  weights.assign(owners, kMostStateShare);
  for (auto [rank, share] : llvm::enumerate(shares.asArrayRef())) {
    int64_t &weight = weights[placeOf(int64_t(rank))];
    weight = std::min(weight, share);
  }
}

int64_t ShardOwners::placeOf(int64_t rank) const {
  int64_t place = 0;
  for (int axis : axes)
    place = place * grid.getSizes()[axis] + grid.getCoordinate(rank, axis);
  return place;
}

int64_t ShardOwners::padded(int64_t count) const {
  return llvm::all_equal(weights)
             ? int64_t(llvm::alignTo(count, multiple * size()))
             : count;
}

int64_t ShardOwners::capacity(int64_t count, int64_t rank) const {
  // Tensors name their shard by its offset, and launches without output are
  // left out, so an empty part still takes an element.
  int64_t own = weights[placeOf(rank)], most = std::min<int64_t>(count, 1);
  for (auto [weight, part] : llvm::zip_equal(weights, parts(count)))
    if (weight == own)
      most = std::max(most, part);
  return most;
}

} // namespace partita::dist
