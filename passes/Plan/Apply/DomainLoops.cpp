//===- DomainLoops.cpp - The loops that a domain split shards -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/DomainLoops.h"
#include "dialects/NN/IR/NNOps.h"
#include "passes/Plan/Request/LayerSplits.h"

using namespace mlir;

namespace partita::plan {

DomainLoops findDomainLoops(func::FuncOp function) {
  DomainLoops loops;
  DenseMap<Value, size_t> rowDims;
  for (auto op : function.getOps<nn::PartitionableOp>()) {
    bool isConv = isa<nn::ConvOp, nn::ConvInputGradOp>(op.getOperation());
    if (!nn::isForward(op) ||
        (!isConv && llvm::none_of(op->getOperands(), [&](Value operand) {
          return rowDims.contains(operand);
        })))
      continue;
    nn::IterationSpace space = op.getIterationSpace();
    int loop = isConv ? findDim(space, "domain") : -1;
    for (auto [operand, map] : llvm::zip(op->getOperands(), space.operands))
      if (auto rows = rowDims.find(operand); loop < 0 && rows != rowDims.end())
        if (int dim = map[rows->second].dim;
            dim >= 0 && space.dims[dim].kind == nn::DimKind::parallel)
          loop = dim;
    if (loop < 0)
      continue;
    loops[op] = loop;
    for (auto [result, map] : llvm::zip(op->getResults(), space.results))
      for (auto [dim, index] : llvm::enumerate(map))
        if (index.dim == loop)
          rowDims[result] = dim;
  }
  return loops;
}

} // namespace partita::plan
