//===- Experts.h - What passes ask about experts ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A layer of experts is a few routed matmuls that read the same choices, with
// an activation between them.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_DIALECTS_NN_IR_EXPERTS_H
#define PARTITA_DIALECTS_NN_IR_EXPERTS_H

#include "dialects/NN/IR/NNOps.h"

namespace partita::nn {

/// The name of the iteration dimension that runs over the experts.
inline constexpr llvm::StringLiteral kExpertDim = "expert";

inline bool isRouted(mlir::Operation *op) {
  return llvm::isa<RoutedMatmulOp, RoutedMatmulGradOp>(op);
}

/// Returns the choices of experts that a routed operation reads, without their
/// reshapes. It is the same value for all operations of one layer of experts.
mlir::Value routingOf(mlir::Operation *routed);

/// Returns the routed matmul with which each layer of experts begins.
llvm::SmallVector<RoutedMatmulOp> firstOfExpertLayers(mlir::Block &block);

/// Returns the matmul whose scores a layer's experts are chosen by, or null.
MatmulOp routerOf(RoutedMatmulOp op);

/// Whether `op` multiplies by ones, and so only drops the rows of experts that
/// are held elsewhere.
bool isRowMask(RoutedMatmulOp op);

/// Collects the operations between `op` and the routed operations that its rows
/// reach, these included. Returns false if the rows also reach anything that
/// mixes them or reads them for another purpose.
bool collectReadersOfRows(RoutedMatmulOp op,
                          llvm::SmallVectorImpl<mlir::Operation *> &readers);

} // namespace partita::nn

#endif // PARTITA_DIALECTS_NN_IR_EXPERTS_H
