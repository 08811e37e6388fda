//===- ReverseSweep.h - Reverse-mode differentiation ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Gradients are ordinary operations of the same function, so later passes
// shard, fuse and schedule them together with the forward pass.
//
// The method is reverse-mode automatic differentiation. @step is a single
// block, so one sweep from its last operation to its first is enough: when the
// sweep reaches an operation, all users of its results have contributed their
// gradients. The operation then builds its vector-Jacobian product (VJP), which
// turns the gradients of its results into those of its operands. Only
// *dependents*, the floating-point values that depend on a source, get one.
//
// For example, with types left out, and starting from the gradient %dy:
//
//   %w  = nn.read @w
//   %h  = nn.mul %x, %w
//   %y  = nn.add %h, %w
//
// gains these operations:
//
//   %t  = nn.mul %dy, %x       // VJP of the mul, for %w only
//   %dw = nn.add %dy, %t       // %w has two uses
//
// The VJP of the add passes %dy on unchanged, and %x is no dependent.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_REVERSESWEEP_H
#define PARTITA_PASSES_TRAIN_REVERSESWEEP_H

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/CustomGradients.h"
#include "llvm/ADT/MapVector.h"

namespace partita {

/// Appends the backward pass to @step.
class ReverseSweep {
public:
  /// The *sources* of gradients are the parameters and `inputs`.
  explicit ReverseSweep(mlir::func::FuncOp step, mlir::ValueRange inputs = {});

  bool isDependent(mlir::Value value) const {
    return dependents.contains(value);
  }
  /// Adds one more term to the gradient of `value`. The sweep starts from the
  /// terms that it has been given before it runs.
  void accumulate(mlir::Value value, mlir::Value gradient);
  /// Inserts before the terminator, into the backward pass.
  mlir::OpBuilder &getBuilder() { return builder; }

  /// Builds all gradient operations. Fails after reporting every operation that
  /// has no gradient.
  mlir::LogicalResult run();

  /// Returns null if no gradient has reached `value`.
  mlir::Value gradientOf(mlir::Value value) const {
    return gradients.lookup(value);
  }
  /// Returns the gradient of each parameter that has one, in the order in which
  /// the sweep reached the parameters.
  const llvm::MapVector<mlir::StringAttr, mlir::Value> &
  getParameterGradients() const {
    return parameterGradients;
  }

  /// Erases what has only guided the sweep, and gradients that nothing uses.
  /// A parameter without a gradient gets the role `unreached`, or becomes state
  /// if the step writes it. Fails after diagnostics.
  mlir::LogicalResult finish(nn::Role unreached);

private:
  void markDependents();
  mlir::LogicalResult visit(mlir::Operation *op);
  bool isSumOfMatmuls(mlir::Value value);
  mlir::LogicalResult refuse(mlir::Operation *op);

  mlir::func::FuncOp step;
  llvm::SmallVector<mlir::Operation *> forward;
  nn::PassBuilder builder;
  CustomGradients customGradients;
  llvm::DenseSet<mlir::Value> dependents;
  llvm::DenseMap<mlir::Value, mlir::Value> gradients;
  llvm::DenseMap<mlir::Value, bool> sumsOfMatmuls;
  llvm::MapVector<mlir::StringAttr, mlir::Value> parameterGradients;
};

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_REVERSESWEEP_H
