//===- RowRegion.h - Operations that run in chunks of rows ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The leading dimensions of a tensor, such as batch and sequence, are its rows.
// An operation is row-wise if each row of its results follows from the same row
// of some operands, and from other operands that all rows share, as weights.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_FUSE_ROWREGION_H
#define PARTITA_PASSES_FUSE_ROWREGION_H

#include "mlir/IR/Builders.h"
#include "llvm/ADT/SetVector.h"
#include <optional>

namespace partita {

/// Row-wise operations between which large tensors pass, such as a language
/// model's head and its loss. Nothing else reads those tensors, except that
/// they may be results in host memory.
class RowRegion {
public:
  /// Returns the region that computes and consumes `seed`, taken as `rows`
  /// rows, and all connected tensors of more than half its size.
  static std::optional<RowRegion> around(mlir::Value seed, int64_t rows);

  /// The bytes of those tensors together.
  int64_t getBytes() const;

  /// Replaces the region by one copy for each `chunkRows` rows, and returns the
  /// copies of its operations.
  llvm::SmallVector<mlir::Operation *> split(int64_t chunkRows);

private:
  explicit RowRegion(int64_t rows) : rows(rows) {}

  bool grow(mlir::Value seed);
  bool close();
  bool hasKernelsAtBorder() const;
  bool isUsedOutside(mlir::Value value) const;
  mlir::Operation *cloneForChunk(mlir::OpBuilder &builder, mlir::Operation *op,
                                 int64_t begin, int64_t size,
                                 mlir::IRMapping &chunks) const;
  void replace(mlir::OpBuilder &builder, mlir::Value value,
               mlir::ValueRange chunks) const;

  int64_t rows;
  /// In program order, once the region is closed.
  llvm::SetVector<mlir::Operation *> ops;
  llvm::SetVector<mlir::Value> large;
};

} // namespace partita

#endif // PARTITA_PASSES_FUSE_ROWREGION_H
