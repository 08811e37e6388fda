//===- ApplyPlan.h - Putting a plan on a module -----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Applying a plan decides nothing, and so needs neither costs nor a machine.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_APPLYPLAN_H
#define PARTITA_PASSES_PLAN_APPLY_APPLYPLAN_H

#include "mlir/IR/BuiltinOps.h"
#include "mlir/Pass/PassManager.h"
#include "passes/Plan/Request/PlanReader.h"

namespace partita::plan {

/// Appends the passes that give every operation of `module` its split, every
/// parameter its sync method, and the module the settings of `plan`.
void applySplits(mlir::ModuleOp module, mlir::OpPassManager &manager,
                 const Plan &plan);

/// Appends these passes, and then the one that gives operations their stages.
void applyPlan(mlir::ModuleOp module, mlir::OpPassManager &manager,
               const Plan &plan);

} // namespace partita::plan

#endif // PARTITA_PASSES_PLAN_APPLY_APPLYPLAN_H
