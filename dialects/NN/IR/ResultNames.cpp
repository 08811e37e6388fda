//===- ResultNames.cpp - The names of printed values ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/Partita/LayerName.h"

using namespace mlir;

/// True if `op` only prepares or finishes the values of another operation of
/// its layer.
static bool servesOwnLayer(Operation *op) {
  using namespace partita::nn;
  auto isOfLayer = [&](Operation *other) {
    return other && other->getLoc() == op->getLoc() &&
           isForward(other) == isForward(op);
  };
  return isa<CastOp, ReshapeOp, TransposeOp, BroadcastOp>(op) &&
         (isOfLayer(op->getOperand(0).getDefiningOp()) ||
          llvm::any_of(op->getUsers(), isOfLayer));
}

void partita::nn::nameResults(
    Operation *op, OpAsmSetValueNameFn setName,
    ArrayRef<std::pair<ValueRange, StringRef>> groups) {
  // The plain name is left to the operation that does the layer's work.
  std::string layer =
      isa<ConstantOp>(op) ? "" : asValueName(LayerName::of(op->getLoc()).name);
  if (!layer.empty()) {
    layer += isRecomputed(op) ? ".recomputed" : isForward(op) ? "" : ".grad";
    if (servesOwnLayer(op))
      layer += "." + op->getName().stripDialect().str();
  }
  for (auto [index, group] : llvm::enumerate(groups)) {
    auto [results, own] = group;
    if (results.empty() || (layer.empty() && groups.size() == 1))
      continue;
    setName(results.front(), layer.empty() ? own.str()
                             : index == 0  ? layer
                                           : layer + "." + own.str());
  }
}
