//===- CustomGradients.h - A model's own gradient rules ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_CUSTOMGRADIENTS_H
#define PARTITA_PASSES_TRAIN_CUSTOMGRADIENTS_H

#include "dialects/NN/IR/NNOps.h"
#include "llvm/ADT/DenseSet.h"

namespace partita {

/// A program has this setting if its gradients need not be linear in the loss.
constexpr llvm::StringLiteral kCustomGradientsSetting = "custom gradients";

/// Inlines the rules of the nn.custom_gradient operations of one function.
class CustomGradients {
public:
  /// The function must not have a backward pass yet.
  explicit CustomGradients(mlir::Block &forward);

  /// Returns the gradients of the inputs of `op`. Those of its results may be
  /// null, which stands for zeros.
  llvm::SmallVector<mlir::Value>
  inlineRule(mlir::OpBuilder &builder, nn::CustomGradientOp op,
             llvm::ArrayRef<mlir::Value> resultGradients) const;

private:
  /// Only rules need these operations, so they belong to the backward pass.
  llvm::DenseSet<mlir::Operation *> ofRules;
};

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_CUSTOMGRADIENTS_H
