//===- ApplyStages.h - Gives operations their stages ------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_APPLYSTAGES_H
#define PARTITA_PASSES_PLAN_APPLY_APPLYSTAGES_H

#include "dialects/Dist/Interfaces/PlanSettings.h"
#include "mlir/Pass/Pass.h"

namespace partita::stages {

/// Returns the pipeline of a module on which all but the stages has been
/// applied. If `given` has first layers or rules, these replace the module's.
/// Fails after a diagnostic if the module cannot have such stages.
mlir::FailureOr<dist::PipelineChoice>
pipelineToApply(mlir::ModuleOp planned, const dist::PipelineChoice &given);

/// Sets `dist.stage` by the first layers and rules of `decided.pipeline`, which
/// must name every stage. If partita-prepare-pipeline has left the size of a
/// micro-batch open, it becomes `decided.microBatch`. A module without a
/// pipeline stays as it is.
mlir::LogicalResult applyStages(mlir::ModuleOp module,
                                const dist::PlanSettings &decided);

/// Returns a pass that calls `applyStages`.
std::unique_ptr<mlir::Pass> createApplyStages(dist::PlanSettings decided);

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_APPLY_APPLYSTAGES_H
