//===- NormGroups.h - The samples that share a batch norm -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A local batch norm takes statistics of whatever part of its input a rank
// holds, so its split is a part of the mathematics. The search therefore gives
// it one split under every plan: equal shards of the batch over all ranks.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_NORMGROUPS_H
#define PARTITA_PASSES_PLAN_APPLY_NORMGROUPS_H

#include "mlir/IR/BuiltinOps.h"

namespace partita::plan {

/// True if `op` normalizes samples with the statistics of each rank's own.
bool isLocalNorm(mlir::Operation *op);

/// True if the step of a module has such an operation.
bool hasLocalNorm(mlir::ModuleOp trained);

/// Fails after an error if a batch norm of a planned step gets one value for
/// each channel, or if a local one does not get whole samples. The first error
/// offers `remedy`, which names a way to other batches.
mlir::LogicalResult verifyNormGroups(mlir::ModuleOp planned,
                                     llvm::StringRef remedy);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_APPLY_NORMGROUPS_H
