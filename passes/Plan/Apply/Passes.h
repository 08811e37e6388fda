//===- Passes.h - Passes of the Plan phase ---------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Declarations of the passes described in Passes.td.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_PASSES_H
#define PARTITA_PASSES_PLAN_APPLY_PASSES_H

#include "mlir/Pass/Pass.h"
#include "passes/Plan/Request/PlanRequest.h"
#include <memory>
#include <string>

namespace partita {

#define GEN_PASS_DECL
#include "passes/Plan/Apply/Passes.h.inc"

#define GEN_PASS_REGISTRATION
#include "passes/Plan/Apply/Passes.h.inc"

/// These take a plan in place of their textual options.
std::unique_ptr<mlir::Pass>
createAssignSplits(std::shared_ptr<const plan::Plan> plan);
std::unique_ptr<mlir::Pass>
createChooseSync(std::shared_ptr<const plan::Plan> plan);

/// Returns a line about the pipeline of a module after the plan phase, and one
/// about each stage; none if it has no stages.
std::vector<std::string> describeStages(mlir::ModuleOp module);

} // namespace partita

#endif // PARTITA_PASSES_PLAN_APPLY_PASSES_H
