//===- LinearLayers.h - The linear layers of a model ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_TRAIN_LINEARLAYERS_H
#define PARTITA_PASSES_TRAIN_LINEARLAYERS_H

#include "passes/Train/Parameters.h"

namespace partita {

/// Returns the dimension of the right or left factor `use` that a matmul sums
/// over, counted among the last two.
int contractedDim(mlir::OpOperand &use);

/// True if `matmul` computes the inputs of a recurrent layer's gates. Its
/// weight then belongs to that layer, which PEFT neither adapts nor quantises.
bool feedsRecurrence(mlir::Operation *matmul);

struct LinearWeight {
  nn::VariableOp variable;
  /// The dimension of the input features: 1 for nn.Linear, 0 for GPT-2's
  /// Conv1D. Stacked experts are quantised along their last, which is 2.
  int inputDim = 1;
};

/// Returns the matrices that only matmuls with activations read, without those
/// of output heads. A head is a layer behind which no weight but a bias
/// follows. These are the layers that PEFT calls all-linear and that
/// transformers quantises. Stacked experts are added, and their routers left
/// out.
llvm::SmallVector<LinearWeight> hiddenLinearWeights(mlir::ModuleOp module,
                                                    const Parameters &weights);

/// Returns the filters of the convolutions behind which a weight follows.
llvm::SmallVector<nn::VariableOp> hiddenFilters(mlir::ModuleOp module,
                                                const Parameters &weights);

} // namespace partita

#endif // PARTITA_PASSES_TRAIN_LINEARLAYERS_H
