//===- WeightPrefetches.h - When a function gathers weights -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A function whose weights lie in rows, or on the first rank, has to gather
// each weight before it is used. If that began at the user, nothing would hide
// it. So it begins one layer earlier, as in FSDP, and two layers are in memory
// at once.
//
// A *layer* here starts at a user of a sharded weight with several dimensions,
// and includes the biases and norms up to the next such user:
//
//   operation          starts to gather
//   matmul w1          w1, b1, and w2, b2 for the next layer
//   add b1
//   matmul w2          w3, b3
//   add b2
//
// This is decided on the planned function, so all ranks keep the same order.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PARTITION_WEIGHTPREFETCHES_H
#define PARTITA_PASSES_PARTITION_WEIGHTPREFETCHES_H

#include "dialects/Dist/Interfaces/ValueLayouts.h"

namespace partita {

/// For some operations of a planned function, the uses of weights whose
/// reshards start right before that operation.
using WeightPrefetches =
    llvm::DenseMap<mlir::Operation *, llvm::SmallVector<mlir::OpOperand *>>;

/// The result is empty for a training program.
WeightPrefetches planWeightPrefetches(mlir::func::FuncOp function,
                                      const dist::ValueLayouts &layouts);

} // namespace partita

#endif // PARTITA_PASSES_PARTITION_WEIGHTPREFETCHES_H
