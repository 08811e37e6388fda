//===- OptimizerChoice.h - The optimizer of each parameter ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_OPTIMIZERCHOICE_H
#define PARTITA_PASSES_TRAIN_OPTIMIZERCHOICE_H

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/Optimizers/Optimizer.h"

namespace partita {

struct OptimizerChoice {
  const nn::Optimizer *optimizer = nullptr;
  /// These may include values that only other optimizers take.
  nn::Hyperparameters given;
};

using OptimizerChoices = llvm::DenseMap<nn::VariableOp, OptimizerChoice>;

/// Applies --optimizer, its flags and the rules of --group to the parameters.
mlir::FailureOr<OptimizerChoices>
chooseOptimizers(mlir::ModuleOp module, const OptimizerChoice &flags,
                 llvm::ArrayRef<std::string> groups);

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_OPTIMIZERCHOICE_H
