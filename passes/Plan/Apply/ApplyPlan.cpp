//===- ApplyPlan.cpp - The passes that put a plan on a module -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/Passes.h"
#include "passes/Recompute/Passes.h"
#include "passes/Recompute/Recomputation.h"

#include "mlir/Pass/PassManager.h"

using namespace mlir;

namespace partita::plan {

void addPlanPasses(OpPassManager &manager, const PlanOptions &options) {
  Plan plan = options.merged();
  // partita-assign-splits reports why there is no arrangement.
  std::optional<Arrangement> arranged =
      llvm::expectedToOptional(options.arrange(plan));
  bool hasStages = arranged && plan.pipeline.hasStages();
  // Before splits are chosen, since it may change the gradients.
  if (hasStages && plan.microBatch.empty())
    manager.addPass(createPreparePipeline());
  if (!arranged || options.decisions || !options.grid.empty() ||
      !options.splits.empty() || !options.planFile.empty())
    manager.addPass(createAssignSplits(options));
  // Reductions and point-wise operations say how their shards are reduced.
  manager.addPass(createExpandCoupled());
  // Whatever nobody chose follows its operands.
  PropagateSplitsOptions propagate;
  propagate.ranks = std::max<int64_t>(arranged ? arranged->gridRanks : 0, 1);
  propagate.group = options.zeroGroup;
  manager.addPass(createPropagateSplits(propagate));
  // The scheduler takes --bucket-size itself and keeps to it exactly, whereas
  // it may vary the size that a plan has recorded.
  PlanOptions recorded = options;
  recorded.bucketBytes = 0;
  manager.addPass(createChooseSync(recorded));
  std::vector<std::string> patterns = plan.recompute;
  llvm::erase(patterns, recompute::kAuto);
  if (!patterns.empty())
    manager.addPass(createChooseRecomputation({patterns}));
}

} // namespace partita::plan
