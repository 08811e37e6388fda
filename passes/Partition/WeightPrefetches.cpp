//===- WeightPrefetches.cpp - When a function gathers weights -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Partition/WeightPrefetches.h"
#include "dialects/NN/IR/Function.h"

using namespace mlir;
using namespace partita;

WeightPrefetches
partita::planWeightPrefetches(func::FuncOp function,
                              const dist::ValueLayouts &layouts) {
  WeightPrefetches prefetches;
  if (!nn::compilesToFunction(function))
    return prefetches;
  for (const nn::Pass pass : {nn::Pass::forward, nn::Pass::backward}) {
    // The first operations of this layer and of the one before it.
    Operation *layer = nullptr, *previous = nullptr;
    for (Operation &op : function.front().without_terminator())
      for (OpOperand &use : op.getOpOperands()) {
        if (nn::passOf(&op) != pass || !use.get().getDefiningOp<nn::ReadOp>() ||
            layouts.of(use.get()).isReplicated())
          continue;
        if (!layer || (layer != &op && nn::shapeOf(use.get()).size() > 1))
          previous = std::exchange(layer, &op);
        prefetches[previous ? previous : layer].push_back(&use);
      }
  }
  return prefetches;
}
