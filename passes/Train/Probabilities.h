//===- Probabilities.h - Outputs that are probabilities ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A model for serving ends in its activation, which a cross-entropy contains.
// To apply it twice would still train, but far more slowly and towards another
// goal.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_PROBABILITIES_H
#define PARTITA_PASSES_TRAIN_PROBABILITIES_H

#include "dialects/NN/IR/NNOps.h"

namespace partita {

enum class Scores { logits, probabilities, unknown };

/// Tells by its range what an output holds.
Scores classifyScores(mlir::Value output);

/// Returns the dimension of `output` along which a softmax has made it.
std::optional<int64_t> softmaxAxisOf(mlir::Value output);

/// Returns logits whose softmax along `axis` is proportional to
/// `probabilities`.
mlir::Value classLogitsOf(mlir::OpBuilder &builder, mlir::Location loc,
                          mlir::Value probabilities, int64_t axis);

/// Returns logits whose sigmoid is `probabilities`.
mlir::Value binaryLogitsOf(mlir::OpBuilder &builder, mlir::Location loc,
                           mlir::Value probabilities);

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_PROBABILITIES_H
