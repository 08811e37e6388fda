//===- Savings.h - Ways to save memory, read from the IR --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Not every step can run in micro-batches, recompute its blocks or slice its
// rows. These functions find out which savings it allows, and what each does to
// its time and memory. That takes passes over the IR, so the search asks only
// once memory is short.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_SAVINGS_H
#define PARTITA_PASSES_PLAN_SEARCH_SAVINGS_H

#include "passes/Plan/Apply/Accumulation.h"
#include "passes/Plan/Search/Search.h"

namespace partita::planner {

/// Returns what `patterns` do to the step of a module, which `graph` describes.
/// Fails after reporting one that matches nothing.
mlir::FailureOr<Recomputing>
recomputingOf(mlir::ModuleOp trained, const StepGraph &graph,
              const cost::Machine &machine,
              llvm::ArrayRef<std::string> patterns);

Savings savingsOf(mlir::ModuleOp trained, const StepGraph &graph,
                  const cost::Machine &machine,
                  const plan::AccumulationTrial &trial);

/// Returns the extra savings that the options leave to the search: none, then
/// ever shorter row slices, and then each of these with offloading.
std::vector<ExtraSavings> extraSavingsOf(mlir::ModuleOp trained,
                                         const SearchOptions &options);

/// True if a loose upper bound of the arena fits the smallest device, so that
/// no schedule is needed to know that the program fits. The module may be
/// planned; otherwise one rank computes all of it.
bool fitsLooseBound(mlir::ModuleOp module, const cost::Machine &machine);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_SAVINGS_H
