//===- Savings.h - Ways to save memory, read from the IR --------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_SAVINGS_H
#define PARTITA_PASSES_PLAN_SEARCH_SAVINGS_H

#include "passes/Plan/Search/Search.h"

namespace partita::planner {

/// What `patterns` do to the step of a module on a device. Fails after
/// reporting one that matches nothing.
mlir::FailureOr<Recomputing> recomputingOf(mlir::ModuleOp trained,
                                           llvm::ArrayRef<std::string> patterns,
                                           const cost::DeviceKind &device);

Savings savingsOf(mlir::ModuleOp trained, const cost::DeviceKind &device);

/// True if the options leave one rank on a known machine to choose its
/// micro-batch or its recomputation, and the step may not fit without them.
bool oneRankNeedsSearch(mlir::ModuleOp trained, const SearchOptions &options);

/// Where the options decide the splits: sets what they leave to `auto`, to the
/// least recomputation and then the lowest ZeRO stage that fit the machine.
/// Returns what it has chosen, for people, or "".
std::string fitWithoutSearch(mlir::ModuleOp trained, SearchOptions &options,
                             const Lowering &lowering);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_SAVINGS_H
