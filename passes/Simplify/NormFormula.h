//===- NormFormula.h - Norms in any spelling --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SIMPLIFY_NORMFORMULA_H
#define PARTITA_PASSES_SIMPLIFY_NORMFORMULA_H

#include "dialects/NN/IR/NNOps.h"
#include "passes/Simplify/StaticValues.h"

namespace partita::simplify {

/// y = (x - mean) / sqrt(variance + eps) * gamma + beta, over some axes of x.
struct NormFormula {
  /// gamma and beta may be null.
  mlir::Value x, y, gamma, beta;
  llvm::ArrayRef<int64_t> axes;
  double eps = 0;
  /// True if the mean is taken to be 0.
  bool rms = false;
};

/// Returns the norm whose square root `root` takes. `data` has the values that
/// depend on the model's inputs.
std::optional<NormFormula> findNorm(mlir::Operation *root, StaticValues &values,
                                    const llvm::DenseSet<mlir::Value> &data);

} // namespace partita::simplify

#endif // PARTITA_PASSES_SIMPLIFY_NORMFORMULA_H
