//===- PipelineSearch.h - Simulates the best pipelines ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_PIPELINESEARCH_H
#define PARTITA_PASSES_PLAN_SEARCH_PIPELINESEARCH_H

#include "passes/Plan/Search/Finalists.h"
#include "passes/Plan/Search/PipelinePlanner.h"

namespace partita::planner {

/// Returns the fastest pipeline with the stages that `problem` asks for.
/// `sizes` has the ranks of each pipeline rank. If none fits, `error` says why.
/// Fails after diagnostics.
mlir::FailureOr<PlanResult>
planStages(mlir::ModuleOp trained, const FoundPlan &found,
           const PlannerOptions &problem, llvm::ArrayRef<int64_t> sizes,
           const Finalists &finalists, Trials &trials);

/// Whether the options leave it to the search to add stages. They do not if
/// they say how ranks share the work, or without a machine.
bool allowsStages(const SearchOptions &options, const PlannerOptions &problem);

/// Returns the fastest pipeline if one may beat `rival`, the best plan without
/// stages. It has been simulated unless its estimate rules that out.
std::optional<Candidate> tryStages(mlir::ModuleOp trained,
                                   const FoundPlan &found,
                                   const PlannerOptions &problem,
                                   const Candidate &rival,
                                   const Finalists &finalists, Trials &trials);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_PIPELINESEARCH_H
