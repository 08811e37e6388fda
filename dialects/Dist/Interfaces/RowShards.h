//===- RowShards.h - ZeRO shards of whole rows ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A direction needs the shape of a gradient, which a flat shard has lost. Under
// ZeRO, its parameter therefore has a bucket of its own, whose shards consist
// of whole rows. They are then an ordinary layout.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_DIST_INTERFACES_ROWSHARDS_H
#define PARTITA_DIALECTS_DIST_INTERFACES_ROWSHARDS_H

#include "dialects/Dist/IR/Shards.h"
#include "dialects/NN/IR/NNOps.h"

namespace partita::dist {

class RowShards {
public:
  explicit RowShards(nn::VariableOp parameter);

  /// Returns the layout of the elements that each rank updates.
  LayoutAttr getLayout() const { return layout; }
  /// Returns the elements at whose multiples the shards of a rank's tile begin.
  int64_t multipleOf(mlir::RankedTensorType tile) const;

private:
  LayoutAttr layout;
  /// Rows run along this dimension, and go to their owners in blocks.
  size_t dim = 0;
  int64_t block = 1;
};

} // namespace partita::dist

#endif // PARTITA_DIALECTS_DIST_INTERFACES_ROWSHARDS_H
