//===- Stages.cpp - Classes that train the same layers --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/Stages.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/NN/IR/NNOps.h"
#include "llvm/ADT/IntEqClasses.h"

using namespace mlir;

std::vector<partita::dist::Stage> partita::dist::stagesOf(ModuleOp module) {
  SmallVector<spmd::ClassOp> classes(module.getOps<spmd::ClassOp>());
  if (isCutIntoStages(module)) {
    std::vector<Stage> pipeRanks(PipelineAttr::of(module).getNumPipeRanks());
    for (spmd::ClassOp rankClass : classes)
      pipeRanks[std::min<size_t>(rankClass.getPipeRank(), pipeRanks.size() - 1)]
          .push_back(rankClass);
    llvm::erase_if(pipeRanks, std::mem_fn(&Stage::empty));
    return pipeRanks;
  }
  llvm::IntEqClasses sets(classes.size());
  llvm::StringMap<unsigned> firstUpdater;
  for (auto [i, rankClass] : llvm::enumerate(classes)) {
    bool updates = false;
    if (func::FuncOp step = rankClass.getFunction(spmd::Phase::step))
      for (Operation &op : step.getOps())
        if (nn::isUpdate(&op)) {
          updates = true;
          sets.join(i, firstUpdater.try_emplace(nn::updatedVariable(&op), i)
                           .first->second);
        }
    if (!updates)
      sets.join(i, 0);
  }
  sets.compress();
  std::vector<Stage> stages(sets.getNumClasses());
  for (auto [i, rankClass] : llvm::enumerate(classes))
    stages[sets[i]].push_back(rankClass);
  return stages;
}
