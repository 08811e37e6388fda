//===- CallerLayouts.h - Where a function's tensors lie ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A training program keeps each weight and input in the layout that its first
// user needs. The tensors of a function lie as its caller says. Splits are
// propagated as if they did not, and the partitioner then reshards between the
// two, as it does between any layers.
//
// For example, 10 rows on 4 ranks are divided as follows:
//
//   first        [0, 10)  none     none     none
//   replicated   [0, 10)  [0, 10)  [0, 10)  [0, 10)
//   rows         [0, 3)   [3, 6)   [6, 9)   [9, 10)
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_CALLERLAYOUTS_H
#define PARTITA_PASSES_PLAN_APPLY_CALLERLAYOUTS_H

#include "dialects/Dist/IR/DistDialect.h"
#include "mlir/IR/BuiltinOps.h"

namespace partita::plan {

/// Gives the arguments, results and variables of a function the layouts of
/// `partita.function`. Does nothing to a training program.
void imposeCallerLayouts(mlir::ModuleOp module, dist::GridAttr grid);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_APPLY_CALLERLAYOUTS_H
