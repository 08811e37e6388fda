//===- LossChoice.h - The loss that fits a model ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TOOLS_FRONTEND_LOSSCHOICE_H
#define PARTITA_TOOLS_FRONTEND_LOSSCHOICE_H

#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "tools/frontend/Model.h"

namespace partita::frontend {

/// Tells the importer which tensors and files the loss needs.
void requestTensorsOfLoss(ModelOptions &options);

/// Returns the indices of the outputs that have a last layer of their own. A
/// recurrent state has none, and neither have features that a head reads.
llvm::SmallVector<unsigned> findHeads(mlir::func::FuncOp forward);

/// Returns the operations that compute the elements of `output`, apart from
/// those that move them or fill in constants.
llvm::SmallVector<mlir::Operation *> lastOperationsOf(mlir::Value output);

/// The activation that makes the probabilities of classes, and the loss that it
/// calls for.
struct ClassHead {
  llvm::StringRef activation, loss;
};

/// Returns nothing unless `output` ends in a sigmoid or a softmax.
std::optional<ClassHead> classHeadOf(mlir::Value output);

/// Settles what the user has left open of the loss, and says so in the report.
/// Fails if several heads may have the classes.
mlir::LogicalResult chooseDefaultLoss(Model &model, ModelOptions &options);

} // namespace partita::frontend

#endif // PARTITA_TOOLS_FRONTEND_LOSSCHOICE_H
