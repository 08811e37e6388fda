//===- Shards.h - Who owns which shard of a bucket --------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// ZeRO and the parameter server shard flat buckets, whatever layers lie in
// them. Shards follow each other in rank order, in whole cache lines, and are
// proportional to `dist.state_shares`. partita/shares.h has the same rule.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_IR_SHARDS_H
#define PARTITA_DIALECTS_DIST_IR_SHARDS_H

#include "dialects/Dist/IR/DistDialect.h"
#include <vector>

namespace partita::dist {

/// The elements of four bytes in a cache line.
inline constexpr int64_t kUsualShardMultiple = 16;

/// Returns the number of elements at whose multiples shards begin, in the
/// module that is or contains `op`.
int64_t shardMultipleOf(mlir::Operation *op);

/// Elements of each owner's shard of `count` elements.
std::vector<int64_t> divideByWeights(int64_t count,
                                     llvm::ArrayRef<int64_t> weights,
                                     int64_t multiple = kUsualShardMultiple);

/// The axes of a sync method, as `dist.zero_group` divides them.
struct ShardAxes {
  ShardAxes(mlir::Operation *op, llvm::ArrayRef<mlir::StringAttr> axes);

  /// Along which ranks own different shards, and the same ones; in grid order.
  llvm::SmallVector<mlir::StringAttr> shards, replicas;
};

/// Returns those of `axes` along which the ranks of the module of `op` hold the
/// same parameters after every step.
llvm::SmallVector<mlir::StringAttr>
synchronousAxes(mlir::Operation *op, llvm::ArrayRef<mlir::StringAttr> axes);

/// The axes of several ranks along which all hold the same of a variable.
llvm::SmallVector<mlir::StringAttr> replicatingAxes(mlir::Operation *variable);

/// The axes along which a variable's sync method may shard it: those of the
/// reduction of its gradient, and without one all that replicate it.
llvm::SmallVector<mlir::StringAttr> ownerAxes(mlir::Operation *variable);

/// The first axis of the grid's last axes that have `ranks` ranks together; -1
/// if there are none.
int firstAxisOfGroup(GridAttr grid, int64_t ranks);

/// The ranks along some axes as the owners of shards.
class ShardOwners {
public:
  ShardOwners() = default;
  /// `op` is or lies in the module.
  ShardOwners(mlir::Operation *op, llvm::ArrayRef<mlir::StringAttr> axes);
  ShardOwners(mlir::Operation *op, mlir::ArrayAttr axes)
      : ShardOwners(op, llvm::to_vector(axes.getAsRange<mlir::StringAttr>())) {}

  int64_t size() const { return int64_t(weights.size()); }
  /// One for each place in a group. Groups that differ along other axes have
  /// the same, the least of theirs, so that replicas have equal shards.
  llvm::ArrayRef<int64_t> getWeights() const { return weights; }
  /// Lets shards begin at multiples of so many `elements`, unless that is 0.
  ShardOwners withMultiple(int64_t elements) const {
    ShardOwners result = *this;
    result.multiple = elements > 0 ? elements : multiple;
    return result;
  }
  int64_t placeOf(int64_t rank) const;
  std::vector<int64_t> parts(int64_t count) const {
    return divideByWeights(count, weights, multiple);
  }
  /// Rounds `count` up so that owners of equal weights get equal shards. NCCL
  /// has an all-gather and a reduce-scatter only for those.
  int64_t padded(int64_t count) const;
  /// The elements that `rank` allocates: the largest shard of its weight, as
  /// ranks that differ in nothing else share a class.
  int64_t capacity(int64_t count, int64_t rank) const;

private:
  GridAttr grid;
  llvm::SmallVector<int> axes;
  std::vector<int64_t> weights = {1};
  int64_t multiple = kUsualShardMultiple;
};

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_IR_SHARDS_H
