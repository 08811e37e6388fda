//===- NamedStages.h - Stages that a plan or a rule names -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_APPLY_NAMEDSTAGES_H
#define PARTITA_PASSES_PLAN_APPLY_NAMEDSTAGES_H

#include "dialects/Dist/Interfaces/PipelineChoice.h"
#include "passes/Plan/Apply/StepLayers.h"

namespace partita::stages {

/// Whether the rules name a layer for each stage after the first, so that no
/// other cuts are needed.
bool namesEveryStage(const dist::PipelineChoice &choice);

/// Returns the stage of each layer, by `choice.firstLayers` and by the rules,
/// which win. Without first layers, a layer that no rule names joins the one
/// before it. It moves only as far as the dataflow demands. Fails after a
/// refusal.
mlir::FailureOr<std::vector<int64_t>>
stagesOfLayers(const StepLayers &layers, const dist::PipelineChoice &choice);

} // namespace partita::stages

#endif // PARTITA_PASSES_PLAN_APPLY_NAMEDSTAGES_H
