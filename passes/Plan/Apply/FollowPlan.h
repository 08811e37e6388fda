//===- FollowPlan.h - A plan for another shape ------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_FOLLOWPLAN_H
#define PARTITA_PASSES_PLAN_APPLY_FOLLOWPLAN_H

#include "mlir/IR/BuiltinOps.h"
#include "passes/Plan/Request/PlanReader.h"

namespace partita::plan {

/// Returns the plan of the planned `leader` for `trained`, the same model at
/// another shape. Each layer keeps its split, and its shards keep their
/// proportions. A layer that the two do not have alike is left to propagation.
Plan followPlan(mlir::ModuleOp leader, mlir::ModuleOp trained);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_APPLY_FOLLOWPLAN_H
