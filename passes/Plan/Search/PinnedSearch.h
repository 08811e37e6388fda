//===- PinnedSearch.h - Plans under --split rules ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A rule has side effects: it narrows the search, brings a grid with it, and
// fixes the splits of gradients. They must not change what the rule does not
// name. So the plan without the rules comes first, and stands if it obeys them.
// Otherwise they are applied to it, and a search under the rules has to beat
// that result.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PLAN_SEARCH_PINNEDSEARCH_H
#define PARTITA_PASSES_PLAN_SEARCH_PINNEDSEARCH_H

#include "passes/Plan/Search/Search.h"

namespace partita::planner {

/// Removes the last rules of `options`, as far as they ask for splits that
/// their layers get anyway. Nothing is searched.
void dropObeyedRules(mlir::ModuleOp trained, SearchOptions &options);

/// Searches a plan that obeys the rules of `options`. Fails after diagnostics.
mlir::FailureOr<Resolution> searchAroundRules(mlir::ModuleOp trained,
                                              SearchOptions options,
                                              const Lowering &lowering);

} // namespace partita::planner

#endif // PARTITA_PASSES_PLAN_SEARCH_PINNEDSEARCH_H
