//===- RowRegion.h - Operations that run in chunks of rows ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_FUSE_ROWREGION_H
#define PARTITA_PASSES_FUSE_ROWREGION_H

#include "mlir/IR/Builders.h"
#include "passes/Fuse/RowWise.h"
#include "llvm/ADT/SetVector.h"
#include <optional>

namespace partita {

/// The tensors that pass between regions without ever being whole, each with
/// its slices.
using SlicedValues =
    llvm::DenseMap<mlir::Value, llvm::SmallVector<mlir::Value>>;

/// True if `value` has elements of whole 4-byte words, which all copies take.
bool hasWords(mlir::Value value);

/// Row-wise operations that can all run at the place of the last one.
class RowRegion {
public:
  /// `ops` are in program order.
  RowRegion(int64_t rows, llvm::ArrayRef<mlir::Operation *> ops)
      : rows(rows), ops(ops.begin(), ops.end()) {}

  /// Returns the region that computes and consumes `seed`, taken as `rows`
  /// rows, and all connected tensors of more than half its size, such as a
  /// language model's head and its loss. Nothing else reads those tensors,
  /// except that they may be results in host memory.
  static std::optional<RowRegion> around(mlir::Value seed, int64_t rows);

  /// The bytes of those tensors together.
  int64_t getBytes() const;

  /// Replaces a region from `around` by one copy for each `chunkRows` rows, and
  /// returns the copies of its operations. A chunk has one dimension for its
  /// rows, so it may end anywhere.
  llvm::SmallVector<mlir::Operation *> split(int64_t chunkRows);

  /// Builds one copy for each range of rows. These keep their dimensions, and
  /// with them splits, broadcasts and the positions of random numbers. The
  /// originals are dead once all readers of `sliced` are sliced too.
  void slice(llvm::ArrayRef<dist::Range> ranges, SlicedValues &sliced);

private:
  /// Clones an operation for a range of rows. The mapping takes tensors to
  /// those rows of them.
  using Cloner = mlir::Operation *(*)(mlir::OpBuilder &, mlir::Operation *,
                                      const RowWise &, dist::Range,
                                      mlir::IRMapping &);

  bool grow(mlir::Value seed);
  bool close();
  bool hasKernelsAtBorder() const;
  bool isUsedOutside(mlir::Value value) const;
  llvm::SmallVector<mlir::Operation *>
  unroll(llvm::ArrayRef<dist::Range> ranges, Cloner clone,
         SlicedValues &sliced);
  void replace(mlir::OpBuilder &builder, mlir::Value value,
               mlir::ValueRange chunks) const;

  int64_t rows;
  /// In program order, once the region is closed.
  llvm::SetVector<mlir::Operation *> ops;
  llvm::SetVector<mlir::Value> large;
};

} // namespace partita

#endif // PARTITA_PASSES_FUSE_ROWREGION_H
