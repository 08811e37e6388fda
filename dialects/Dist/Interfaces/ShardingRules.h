//===- ShardingRules.h - From layouts to splits and back --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The one statement of how splits and layouts follow from each other. It works
// on plain data, so that the passes apply it to attributes (Layouts.h) and the
// search to its own encoding of layouts, where it remembers every answer.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_SHARDINGRULES_H
#define PARTITA_DIALECTS_DIST_INTERFACES_SHARDINGRULES_H

#include "dialects/Dist/IR/Layout.h"
#include "dialects/NN/IR/IterationSpace.h"
#include "llvm/ADT/ArrayRef.h"

namespace partita::dist {

/// A split as plain data: how each iteration dimension is sharded.
using Cuts = llvm::SmallVector<DimCut, 6>;

/// An operand that has a layout already.
struct PlacedOperand {
  unsigned index = 0;
  llvm::ArrayRef<DimCut> cuts;
  llvm::ArrayRef<int64_t> shape;
  double bytes = 0;
};

/// Returns the split that keeps operands where they are: that of the largest
/// operand, then that of the next, as far as axes are left.
Cuts splitFollowing(const Grid &grid, const nn::IterationSpace &space,
                    llvm::MutableArrayRef<PlacedOperand> operands);

/// Returns the split under which the first result is sharded as `wanted`, as
/// far as parallel dimensions can give it.
Cuts splitProducing(const nn::IterationSpace &space,
                    llvm::ArrayRef<DimCut> wanted);

/// Returns the split of a gradient operation, given that of its forward
/// operation. `origins` has the forward dimension of each of its own, or -1.
Cuts splitOfGradient(const nn::IterationSpace &space,
                     llvm::ArrayRef<int> origins,
                     llvm::ArrayRef<DimCut> forward);

/// Returns the block in which a dimension of `samples` samples with `rows` rows
/// each is sharded so that rows stay with their sample. It is 1 if even shards
/// do that anyway, or if whole samples would leave a rank idle.
inline int64_t blockOfSamples(int64_t samples, int64_t rows, int64_t shards) {
  return samples > shards && samples % shards != 0 ? rows : 1;
}

/// Returns the layout of a tensor that `map` indexes under a split. It has no
/// partial or varying axes.
Layout indexedLayout(const Grid &grid, const nn::IterationSpace &space,
                     const nn::TensorMap &map, llvm::ArrayRef<DimCut> cuts,
                     llvm::ArrayRef<int64_t> shape);

/// Returns the layout of a result under a split. A sharded iteration dimension
/// that does not index it leaves it partial if it is a reduction, else varying.
Layout resultLayout(const Grid &grid, const nn::IterationSpace &space,
                    unsigned result, llvm::ArrayRef<DimCut> cuts,
                    llvm::ArrayRef<int64_t> shape);

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_SHARDINGRULES_H
