//===- IdleWeights.h - Weights that stay or move unexpectedly ---*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Refuses weights that would not train because their export has lost a
// gradient, and weights that would train because it has lost their names.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_IDLEWEIGHTS_H
#define PARTITA_PASSES_TRAIN_IDLEWEIGHTS_H

#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"

namespace partita {

/// Refuses parameters that the loss depends on, but only through a rounding or
/// through x + (q - x). That is what an export leaves of a straight-through
/// estimator. `step` returns the loss, and has no backward pass.
mlir::LogicalResult refuseLostGradients(mlir::func::FuncOp step);

/// Finds the layers that a pattern of --freeze has missed because a
/// converter has replaced their names by numbers.
class SkippedLayers {
public:
  explicit SkippedLayers(mlir::ModuleOp module);
  /// Refuses such parameters between two of the `frozen` ones, which `pattern`
  /// has matched. Those in `unfrozen` are trained on purpose.
  mlir::LogicalResult
  refuse(llvm::StringRef pattern, llvm::ArrayRef<nn::VariableOp> frozen,
         const llvm::DenseSet<mlir::Operation *> &unfrozen) const;

private:
  /// An operation of the model, and the weights that it is the first to use.
  /// `steps` has one for each operation, in order; they are no training steps.
  struct Step {
    mlir::Operation *op;
    llvm::SmallVector<nn::VariableOp, 2> weights;
  };
  std::vector<Step> steps;
  llvm::DenseMap<mlir::Operation *, size_t> stepOfWeight;
};

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_IDLEWEIGHTS_H
