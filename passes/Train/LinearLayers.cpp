//===- LinearLayers.cpp - The linear layers of a model --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/LinearLayers.h"
#include "dialects/NN/IR/Experts.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"

using namespace mlir;
using namespace partita::nn;

namespace partita {

int contractedDim(OpOperand &use) {
  auto matmul = cast<MatmulOp>(use.getOwner());
  return use.getOperandNumber() == 1 ? matmul.getTransposeB()
                                     : !matmul.getTransposeA();
}

bool feedsRecurrence(Operation *matmul) {
  return llvm::any_of(matmul->getUsers(), [](Operation *user) {
    return isa<RecurrentOp>(user) ||
           (isa<AddOp>(user) &&
            llvm::any_of(user->getUsers(), llvm::IsaPred<RecurrentOp>));
  });
}

namespace {

/// Tells which values depend on the inputs, and which lead to further weights.
class Flow {
public:
  Flow(ModuleOp module, const Parameters &weights) {
    for (VariableOp weight : weights.all())
      if (weight.getTensorType().getRank() > 0)
        for (ReadOp read : weights.readsOf(weight))
          ofWeights.insert(read);
    for (auto function : module.getOps<func::FuncOp>()) {
      for (RoutedMatmulOp layer : firstOfExpertLayers(function.front()))
        routers.insert(routerOf(layer));
      activations.insert(function.args_begin(), function.args_end());
      for (Operation &op : function.front())
        if (readsAny(op, activations))
          activations.insert(op.result_begin(), op.result_end());
        else if (readsAny(op, ofWeights))
          ofWeights.insert(op.result_begin(), op.result_end());
      for (Operation &op : llvm::reverse(function.front()))
        if ((readsAny(op, ofWeights) && !isa<AddOp>(op)) ||
            llvm::any_of(op.getResults(),
                         [&](Value y) { return hidden.contains(y); }))
          hidden.insert(op.operand_begin(), op.operand_end());
    }
  }

  /// What the layers that read one matrix have in common.
  struct Layers {
    int inputDim = 0;
    /// True if a weight follows any of them.
    bool areHidden = false;
  };

  /// False if a reader of `view`, a matrix, is no linear layer.
  bool addLayers(Value view, bool isTransposed, Layers &layers) const {
    return llvm::all_of(view.getUses(), [&](OpOperand &use) {
      Operation *op = use.getOwner();
      if (auto transpose = dyn_cast<TransposeOp>(op))
        return addLayers(transpose,
                         isTransposed != (transpose.getPermutation()[0] == 1),
                         layers);
      if (isa<SliceOp>(op))
        return addLayers(op->getResult(0), isTransposed, layers);
      if (!isa<MatmulOp>(op) || !activations.contains(op->getResult(0)) ||
          feedsRecurrence(op) || routers.contains(op))
        return false;
      if (contractedDim(use) != int(isTransposed))
        layers.inputDim = 1;
      layers.areHidden |= hidden.contains(op->getResult(0));
      return true;
    });
  }

  bool isHiddenFilter(OpOperand &use) const {
    return isa<ConvOp>(use.getOwner()) && use.getOperandNumber() == 1 &&
           hidden.contains(use.getOwner()->getResult(0));
  }

private:
  static bool readsAny(Operation &op, const DenseSet<Value> &values) {
    return llvm::any_of(op.getOperands(),
                        [&](Value x) { return values.contains(x); });
  }

  DenseSet<Value> activations, ofWeights, hidden;
  DenseSet<Operation *> routers;
};

bool holdsExperts(ArrayRef<ReadOp> reads) {
  auto isMatrices = [](OpOperand &use) {
    return isa<RoutedMatmulOp>(use.getOwner()) && use.getOperandNumber() == 1;
  };
  return !reads.empty() && llvm::all_of(reads, [&](ReadOp read) {
    return !read->use_empty() && llvm::all_of(read->getUses(), isMatrices);
  });
}

} // namespace

SmallVector<LinearWeight> hiddenLinearWeights(ModuleOp module,
                                              const Parameters &weights) {
  Flow flow(module, weights);
  SmallVector<LinearWeight> found;
  for (VariableOp weight : weights.all()) {
    Flow::Layers layers;
    auto isLinear = [&](ReadOp read) {
      return flow.addLayers(read, /*isTransposed=*/false, layers);
    };
    if (weight.getTensorType().getRank() == 2 &&
        llvm::all_of(weights.readsOf(weight), isLinear) && layers.areHidden)
      found.push_back({weight, layers.inputDim});
    else if (holdsExperts(weights.readsOf(weight)))
      found.push_back({weight, /*inputDim=*/2});
  }
  return found;
}

SmallVector<VariableOp> hiddenFilters(ModuleOp module,
                                      const Parameters &weights) {
  Flow flow(module, weights);
  SmallVector<VariableOp> found;
  for (VariableOp weight : weights.all())
    if (weight.getTensorType().getRank() > 2 &&
        llvm::any_of(weights.usesOf(weight),
                     [&](OpOperand *use) { return flow.isHiddenFilter(*use); }))
      found.push_back(weight);
  return found;
}

} // namespace partita
