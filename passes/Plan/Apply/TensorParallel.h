//===- TensorParallel.h - The model split of transformers -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Megatron-LM (Shoeybi et al., 2019) shards one linear layer by columns and the
// next by rows. What lies between them, attention or an activation, needs no
// communication, and each pair costs one all-reduce forward and one backward.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_TENSORPARALLEL_H
#define PARTITA_PASSES_PLAN_APPLY_TENSORPARALLEL_H

#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "llvm/ADT/DenseMap.h"

namespace partita::plan {

/// The loop of an operation that is sharded over the model axis.
struct ModelLoop {
  int dim = 0;
  /// Indices that stay together, such as the features of a head.
  int64_t block = 1;
};

using ModelLoops = llvm::DenseMap<mlir::Operation *, ModelLoop>;

/// The loops of the forward matmuls, convolutions, embeddings and loss of
/// `function`. Empty unless it has attention.
ModelLoops findTensorParallelLoops(mlir::func::FuncOp function);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_APPLY_TENSORPARALLEL_H
