//===- StaticElements.h - The elements of constant tensors ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_SIMPLIFY_STATICELEMENTS_H
#define PARTITA_PASSES_SIMPLIFY_STATICELEMENTS_H

#include "dialects/NN/IR/NNOps.h"

namespace partita::simplify {

/// Gives the element at a row-major index. Booleans are 0 and 1.
using ElementReader = std::function<double(int64_t)>;

/// Of a constant, a constant variable, or a small tensor that is computed from
/// those; null for any other value.
ElementReader elementsOf(mlir::Value value, const mlir::SymbolTable &symbols);

/// Returns the buffers from which such a value is computed. Weights may replace
/// them, unless they are marked as folded.
llvm::SmallVector<nn::VariableOp> buffersOf(mlir::Value value,
                                            const mlir::SymbolTable &symbols);

/// One element of a point-wise operation of the kinds that masks are made with.
std::optional<double> evaluate(mlir::Operation *op, llvm::ArrayRef<double> x);

bool holds(nn::Predicate predicate, double a, double b);

} // namespace partita::simplify

#endif // PARTITA_PASSES_SIMPLIFY_STATICELEMENTS_H
