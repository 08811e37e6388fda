//===- PinnedRewrites.h - Rewrites around pinned layers ---------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Pins speak of the graph that `partita plan` shows, in which layers are fused.
// But one may also name a node inside a fused layer, or a dimension that only
// the exported graph has. Trials on copies find those layers, and they alone
// stay as they are. A remark says what that costs.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_PASSES_PHASES_PINNEDREWRITES_H
#define PARTITA_PASSES_PHASES_PINNEDREWRITES_H

#include "mlir/Pass/PassManager.h"
#include "passes/Plan/Request/PlanReader.h"
#include <map>
#include <set>

namespace partita {

/// Creates a pass that changes the form of the graph. One that is created for a
/// trial runs on a copy, and must not tell anybody what it does.
using Rewrite = std::function<std::unique_ptr<mlir::Pass>(bool isTrial)>;

/// Adds `rewrites` in this order, so that they leave the pins of `plan` their
/// layers and dimensions.
void addRewrites(mlir::OpPassManager &manager, std::vector<Rewrite> rewrites,
                 const plan::Plan &plan);

/// Returns the nodes that must be imported again without the importer's own
/// rewrites, for the pins of `plan` to apply. `rewrittenLayers` is that of the
/// import's report.
std::set<std::string>
findNodesToKeep(mlir::ModuleOp imported, const plan::Plan &plan,
                const std::map<std::string, std::string> &rewrittenLayers);

} // namespace partita

#endif // PARTITA_PASSES_PHASES_PINNEDREWRITES_H
