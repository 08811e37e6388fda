//===- RemapTable.h - The matrix of an nn.remap -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Turns the entries of a sparse matrix into the operands of nn.remap, and into
// the bands from which the partitioner derives halos.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_REMAPTABLE_H
#define PARTITA_DIALECTS_NN_IR_REMAPTABLE_H

#include "dialects/NN/IR/NNOps.h"

namespace partita::nn {

/// Row `output` of the result has the term `weight` times row `input`.
struct RemapEntry {
  int32_t output = 0, input = 0;
  float weight = 1;
};

class RemapTable {
public:
  /// A matrix may have this many rows, columns and entries, so that its table
  /// has offsets of 32 bits.
  static constexpr int64_t kLimit = int64_t(1) << 28;

  /// Entries of weight 0 are dropped, but at least one must remain.
  RemapTable(int64_t outputs, int64_t inputs,
             llvm::ArrayRef<RemapEntry> entries);

  llvm::ArrayRef<int32_t> getTable() const { return table; }
  llvm::ArrayRef<float> getWeights() const { return weights; }

  /// True if shards of the result read small parts of the source, and the same
  /// holds for the gradient.
  bool isBanded(mlir::MLIRContext *context) const;

  /// Builds the product of the matrix, or of its transpose, with `x`. The last
  /// two values hold `getTable` and `getWeights`.
  mlir::Value apply(mlir::OpBuilder &builder, mlir::Location loc, mlir::Value x,
                    int64_t axis, mlir::Value tableValue,
                    mlir::Value weightsValue, bool transposed = false) const;

private:
  /// Returns one reach for each source.
  mlir::ArrayAttr reachOf(mlir::MLIRContext *context, bool transposed) const;

  int64_t outputs, inputs;
  std::vector<int32_t> table;
  std::vector<float> weights;
};

/// Returns the map by which iteration dimension `dim`, of `rows` indices, reads
/// a source.
DimMap bandedMap(int dim, int64_t rows, ReachAttr reach);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_REMAPTABLE_H
