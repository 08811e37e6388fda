//===- Sources.h - What operations depend on --------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_SOURCES_H
#define PARTITA_PASSES_PLAN_APPLY_SOURCES_H

#include "dialects/NN/IR/NNOps.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"

namespace partita::stages {

/// Whether a variable is a trained or a frozen parameter.
bool isParameter(nn::VariableOp variable);

/// Finds the operations of a function that belong to one stage. The others are
/// computed by each stage that uses them.
class Sources {
public:
  Sources(mlir::func::FuncOp function, const mlir::SymbolTable &symbols);

  /// True of assignments, and of the forward and backward operations that
  /// depend on both a parameter and an input. False of null.
  bool needsStage(mlir::Operation *op) const { return staged.contains(op); }

  /// Returns the variables that `op` reads or assigns, directly or through
  /// operations that need no stage.
  llvm::ArrayRef<nn::VariableOp> variablesOf(mlir::Operation *op) const {
    auto found = variables.find(op);
    return found == variables.end() ? llvm::ArrayRef<nn::VariableOp>()
                                    : llvm::ArrayRef(found->second);
  }

private:
  llvm::DenseSet<mlir::Operation *> staged;
  llvm::DenseMap<mlir::Operation *, llvm::SmallVector<nn::VariableOp, 2>>
      variables;
};

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_APPLY_SOURCES_H
