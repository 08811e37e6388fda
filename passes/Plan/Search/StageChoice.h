//===- StageChoice.h - Cuts and micro-batches for fixed splits --*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A user may ask for stages without a search, and even without a machine file.
// The cuts and the micro-batch are then chosen here by the estimate alone, so
// that such a compilation needs no trial.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_STAGECHOICE_H
#define PARTITA_PASSES_PLAN_SEARCH_STAGECHOICE_H

#include "dialects/Dist/Interfaces/PlanSettings.h"
#include "passes/Plan/Cost/RankLoads.h"

namespace partita::planner {

/// Decides what is still open about the pipeline of a module on which all but
/// the stages has been applied. The module stays as it is.
///
/// The result has `microBatch` if partita-prepare-pipeline has left it open,
/// and `pipeline.firstLayers` unless the first layers or rules of `given`, or
/// else those of the module, name every stage. The choice is for the module's
/// machine, or for equal CPUs if it has none. An open micro-batch has at most
/// `mostSamples`, if there is such a size. `corrections` are what a trial on
/// that machine has shown. Fails after a diagnostic.
mlir::FailureOr<dist::PlanSettings>
chooseStages(mlir::ModuleOp planned, const dist::PipelineChoice &given = {},
             int64_t mostSamples = INT64_MAX,
             const PipelineCorrections &corrections = {});

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_STAGECHOICE_H
