//===- EvalResults.h - What @eval returns for each sample -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A figure of a data set must not depend on how that falls into batches. So
// @eval returns terms with a row for each sample, which the runtime adds up.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_EVALRESULTS_H
#define PARTITA_PASSES_TRAIN_EVALRESULTS_H

#include "dialects/NN/IR/Signature.h"

namespace partita {

mlir::Value reshaped(mlir::OpBuilder &builder, mlir::Location loc,
                     mlir::Value x, llvm::ArrayRef<int64_t> shape);

/// Returns the mean over the dimensions from `first` on.
mlir::Value meanFrom(mlir::OpBuilder &builder, mlir::Location loc,
                     mlir::Value x, int64_t first);

/// One number of a batch is the mean of `values`, or else their sum divided by
/// that of `divisors`. Both have an element for each sample, which does not
/// depend on the size of the batch in a quotient.
struct SampleTerms {
  mlir::Value values, divisors = {};
  /// True if the number could not be taken apart, and each sample repeats it.
  bool isOfBatch = false;
};
SampleTerms takeApartBySample(mlir::OpBuilder &builder, mlir::Location loc,
                              mlir::Value number, int64_t batch);

/// Also takes apart sums and differences of such numbers, as `1 - mean(x)`.
SampleTerms takeApartTerm(mlir::OpBuilder &builder, mlir::Location loc,
                          mlir::Value number, int64_t batch);

void addMetric(mlir::func::FuncOp eval, llvm::StringRef name,
               const SampleTerms &terms);
/// Makes `eval` return the terms of a scalar output of the model.
void addMetric(mlir::func::FuncOp eval, llvm::StringRef name,
               mlir::Value number, int64_t batch);

/// If the task is a segmentation, makes `eval` return the counts that Dice and
/// IoU need. `labels` are class numbers, or else a mask for each class.
void countClasses(mlir::func::FuncOp eval, mlir::Value logits,
                  mlir::Value labels, int64_t classAxis);

/// Does the same for a model that computes its own loss, if one of its other
/// `outputs` and one of its inputs look like logits and their labels.
void countClassesOfOwnLoss(mlir::func::FuncOp eval, mlir::ValueRange outputs);

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_EVALRESULTS_H
