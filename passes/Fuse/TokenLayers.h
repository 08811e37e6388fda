//===- TokenLayers.h - The operations to run in slices ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_FUSE_TOKENLAYERS_H
#define PARTITA_PASSES_FUSE_TOKENLAYERS_H

#include "passes/Fuse/RowWise.h"
#include <map>
#include <unordered_map>

namespace partita {

/// The linear layers of a function that have too many tokens, and the row-wise
/// operations that are connected to them.
class TokenLayers {
public:
  TokenLayers(mlir::Block &block, int64_t mostTokens);

  /// Returns null for an operation that stays whole, and for null.
  const RowWise *lookup(mlir::Operation *op) const;

  /// True if each slice of the user takes the same slice from the producer.
  bool passesSlices(mlir::OpOperand &use) const;
  /// True if `value` is computed in slices, and nothing needs it as a whole.
  bool staysSliced(mlir::Value value) const;

  /// Returns the slices of all operations with that many rows.
  llvm::ArrayRef<dist::Range> rangesOf(int64_t rows) const {
    return ranges.at(rows);
  }

private:
  void addConnected(mlir::Operation *seed, int64_t rows);
  void chooseRanges(mlir::Block &block, int64_t mostTokens);
  void dropWidening(mlir::Block &block);
  bool gainsBySlices(mlir::Operation *op) const;
  bool hasKernelsAtBorder(mlir::Operation *op) const;

  std::unordered_map<mlir::Operation *, RowWise> members;
  std::map<int64_t, llvm::SmallVector<dist::Range>> ranges;
};

} // namespace partita

#endif // PARTITA_PASSES_FUSE_TOKENLAYERS_H
