//===- LogitChain.h - Scales and soft caps of logits ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Between a linear layer and its cross-entropy a model may scale and cap the
// logits. Earlier passes round, share and copy these operations and their
// gradients, so they are evaluated symbolically instead of being matched.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_FUSE_LOGITCHAIN_H
#define PARTITA_PASSES_FUSE_LOGITCHAIN_H

#include "dialects/NN/IR/NNOps.h"

#include <optional>

namespace partita {

struct LogitChain {
  /// Returns nothing unless the logits of `loss` are those of a matmul, and are
  /// read only for the loss and for the gradient of that matmul's result.
  static std::optional<LogitChain> of(nn::CrossEntropyOp loss);

  nn::MatmulOp linear;
  nn::CrossEntropyGradOp grad;
  /// The logits are softcap * tanh(scale * z / softcap), or scale * z if
  /// softcap is 0.
  double scale = 1, softcap = 0;
  /// A scalar that multiplies the gradient, such as a loss scale; may be null.
  mlir::Value factor;
  /// Multiplies the gradient of each row, where the loss is no plain sum of the
  /// rows' losses; may be null. It is known only in the backward pass.
  mlir::Value rowWeights;
  /// The uses of the gradient of the matmul's result.
  llvm::SmallVector<mlir::OpOperand *> gradientUses;
};

} // namespace partita

#endif // PARTITA_PASSES_FUSE_LOGITCHAIN_H
