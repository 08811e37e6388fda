//===- WholeBatch.h - Counts that precede all micro-batches -----*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PARTITION_WHOLEBATCH_H
#define PARTITA_PASSES_PARTITION_WHOLEBATCH_H

#include "mlir/Dialect/Func/IR/FuncOps.h"

namespace partita {

/// Each term of a loss may be a mean over its own count of labels, which the
/// first micro-batch needs for its gradients. This computes such counts from
/// variables with `nn.batch_of`, which hold an input's whole batch. Counts that
/// take a layer to compute are left as they are.
void countInWholeBatch(mlir::func::FuncOp step);

} // namespace partita

#endif // PARTITA_PASSES_PARTITION_WHOLEBATCH_H
