//===- StageAxes.h - Axes of narrower pipeline ranks ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A plan is made for the widest pipeline rank. Its splits are balanced, and so
// hold for any size of an axis. A narrower pipeline rank only has to name its
// own axis in them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PARTITION_STAGEAXES_H
#define PARTITA_PASSES_PARTITION_STAGEAXES_H

#include "dialects/Dist/IR/DistDialect.h"

namespace partita {

/// Translates attributes of the plan for one pipeline rank.
class StageAxes {
public:
  StageAxes(dist::GridAttr planned, dist::GridAttr full, int64_t pipeRank);

  /// Returns the translation that replicates what the plan's first axis shards.
  StageAxes withoutAxis() const;
  bool operator==(const StageAxes &other) const { return to == other.to; }

  /// These return null for a table of shards, which fits one width only.
  dist::SplitAttr translate(dist::SplitAttr split) const;
  dist::LayoutAttr translate(dist::LayoutAttr layout) const;
  dist::SyncAttr translate(dist::SyncAttr sync) const;

private:
  llvm::SmallVector<mlir::StringAttr>
  translate(llvm::ArrayRef<mlir::StringAttr> axes) const;
  mlir::ArrayAttr translate(mlir::ArrayAttr axes) const;

  /// The plan's first axis, and what stands for it; null for the width 1.
  mlir::StringAttr from, to;
};

} // namespace partita

#endif // PARTITA_PASSES_PARTITION_STAGEAXES_H
