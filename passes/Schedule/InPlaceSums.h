//===- InPlaceSums.h - Gradients accumulated by their kernels ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An nn.accumulate adds a micro-batch's gradient to its accumulator. Where the
// kernel that computes the gradient can add to its output, it does so right in
// the accumulator, as Megatron-LM's gradient accumulation fusion does. A tied
// weight has a term from each of its uses, and each of them is added in this
// way.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SCHEDULE_INPLACESUMS_H
#define PARTITA_PASSES_SCHEDULE_INPLACESUMS_H

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/Kernels/Terms.h"

namespace partita {

/// How the operand of an nn.accumulate comes about.
struct InPlaceSum {
  /// Its terms, in the order in which they are computed. Each is the result of
  /// a kernel that can add to its output, and nothing else reads it.
  llvm::SmallVector<mlir::OpResult, 2> terms;
  /// The additions of these terms, which then need no launch.
  llvm::SmallVector<mlir::Operation *, 1> additions;
};

/// Returns nothing if `sum` needs a launch of its own.
std::optional<InPlaceSum> matchInPlaceSum(nn::AccumulateOp sum);

/// The sums of one function that its kernels compute in their accumulators.
class InPlaceSums {
public:
  /// Does nothing if `sum` needs a launch of its own.
  void add(nn::AccumulateOp sum);

  /// The accumulator that `value` is computed in, if any.
  std::optional<int64_t> accumulatorOf(mlir::Value value) const;
  /// Whether the launches of other operations do the work of `op`.
  bool isAbsorbed(mlir::Operation *op) const { return absorbed.contains(op); }
  /// The terms among the results of `op`.
  llvm::SmallVector<nn::SumTerm> termsOf(mlir::Operation *op) const;

private:
  llvm::DenseMap<mlir::Value, int64_t> accumulators;
  llvm::DenseMap<mlir::Value, nn::SumTerm> terms;
  llvm::DenseSet<mlir::Operation *> absorbed;
};

} // namespace partita

#endif // PARTITA_PASSES_SCHEDULE_INPLACESUMS_H
