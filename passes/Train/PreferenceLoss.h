//===- PreferenceLoss.h - Direct preference optimization --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// For an answer, the reward is beta times the log-probability of its tokens
// less that under the reference model. A pair's loss is -log sigmoid(margin),
// where the margin is the chosen answer's reward less the rejected one's
// (Rafailov et al., 2023).
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_PREFERENCELOSS_H
#define PARTITA_PASSES_TRAIN_PREFERENCELOSS_H

#include "mlir/Dialect/Func/IR/FuncOps.h"

namespace partita {

/// Builds the loss of DPO at the end of a function. Each packed row has a fixed
/// number of slots for pairs, so every result is [rows, slots].
class PreferenceLoss {
public:
  /// `tokenLosses` has the cross-entropy of each position, and 0 outside the
  /// answers. Adds the arguments of runtime/text/PreferenceNames.h.
  PreferenceLoss(mlir::func::FuncOp function, mlir::Value tokenLosses,
                 double beta);

  /// Returns the mean loss over the pairs of the batch.
  mlir::Value mean();
  /// Adds the losses of the pairs, their rewards and their log-ratios to the
  /// function's results.
  void addEvalResults();

private:
  mlir::Value addArgument(llvm::StringRef name, mlir::RankedTensorType type,
                          int64_t limit);
  mlir::Value constant(double value);
  mlir::Value sum(mlir::Value x, llvm::ArrayRef<int64_t> axes);

  mlir::func::FuncOp function;
  mlir::OpBuilder builder;
  mlir::Location loc;
  mlir::Type element;
  /// `isUsed` is 1 in the slots that hold a pair. The others are 0 in all but
  /// those slots.
  mlir::Value isUsed, logRatios, margins, losses;
};

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_PREFERENCELOSS_H
