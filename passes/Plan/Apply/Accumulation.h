//===- Accumulation.h - What micro-batches do to a step ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Micro-batches usually change only the order of sums. But batch norm and the
// balancing loss of experts then take statistics of each micro-batch, and a
// metric such as a maximum or a perplexity can no longer be computed for the
// whole batch. The compiler adds micro-batches only where none of this applies.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_ACCUMULATION_H
#define PARTITA_PASSES_PLAN_APPLY_ACCUMULATION_H

#include "mlir/IR/BuiltinOps.h"
#include <string>

namespace partita::plan {

struct AccumulationTrial {
  /// Why the step cannot run in micro-batches, or "".
  std::string error;
  /// A result that they would change, such as "the balancing loss", or "".
  std::string change;
  /// True if gradients are then divided only after the last micro-batch.
  bool defersDivisor = false;
};

/// Tries micro-batches on a copy of a module after the train phase. It reports
/// no diagnostics.
AccumulationTrial tryAccumulation(mlir::ModuleOp trained);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_APPLY_ACCUMULATION_H
