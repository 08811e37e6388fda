//===- Terms.h - Outputs that are added to a sum ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Some kernels can add an output to what its buffer holds, as a matmul does
// with beta = 1. They accumulate gradients over micro-batches without a
// temporary and without a further pass over memory.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_KERNELS_TERMS_H
#define PARTITA_DIALECTS_NN_KERNELS_TERMS_H

#include "mlir/IR/BuiltinAttributes.h"

namespace partita::nn {

/// The parameter of a launch that lists its terms, each as the numbers
/// `output`, `index` and `count`. The dot keeps it out of calibration keys.
inline constexpr llvm::StringLiteral kTermsAttr = "nn.terms";

struct SumTerm {
  /// The output of the launch, from 0.
  int64_t output = 0;
  /// A micro-batch adds `count` terms to the sum, and this one after `index`
  /// others. Only term 0 of micro-batch 0 overwrites.
  int64_t index = 0, count = 1;
};

/// `params` may be null.
llvm::SmallVector<SumTerm> termsOf(mlir::DictionaryAttr params);
mlir::Attribute termsAttr(mlir::MLIRContext *context,
                          llvm::ArrayRef<SumTerm> terms);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_KERNELS_TERMS_H
