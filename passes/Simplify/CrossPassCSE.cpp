//===- CrossPassCSE.cpp - CSE that merges gradients with forward values ---===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/IR/UnusedNorms.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/IR/Dominance.h"
#include "mlir/IR/PatternMatch.h"
#include "mlir/Transforms/CSE.h"
#include "passes/Simplify/Passes.h"

using namespace mlir;

namespace partita {
#define GEN_PASS_DEF_CROSSPASSCSE
#include "passes/Simplify/Passes.h.inc"

namespace {

struct CrossPassCSEPass : impl::CrossPassCSEBase<CrossPassCSEPass> {
  void runOnOperation() override {
    // CSE compares all attributes, so the marks are taken off while it runs.
    DenseMap<Operation *, DictionaryAttr> marked;
    getOperation().walk([&](Operation *op) {
      DictionaryAttr attributes = op->getRawDictionaryAttrs();
      if (op->removeDiscardableAttr(nn::kPassAttr))
        marked[op] = attributes;
    });
    IRRewriter rewriter(&getContext());
    // A batch norm counts as pure, although each call updates its statistics.
    // So each gets a number meanwhile, and an unused one becomes a result.
    SmallVector<Operation *> exits;
    int64_t calls = 0;
    getOperation().walk([&](nn::BatchNormOp norm) {
      if (norm.getMode() == nn::BatchNormMode::frozen)
        return;
      marked.try_emplace(norm, norm->getRawDictionaryAttrs());
      norm->setAttr("call", rewriter.getI64IntegerAttr(calls++));
      if (!norm->hasAttr(nn::kUnusedNormAttr))
        return;
      Operation *exit = exits.emplace_back(norm->getBlock()->getTerminator());
      exit->insertOperands(exit->getNumOperands(), norm->getResults());
    });
    eliminateCommonSubExpressions(rewriter, getAnalysis<DominanceInfo>(),
                                  getOperation());
    for (Operation *exit : exits)
      exit->eraseOperand(exit->getNumOperands() - 1);
    getOperation().walk([&](Operation *op) {
      if (DictionaryAttr attributes = marked.lookup(op))
        op->setDiscardableAttrs(attributes);
    });
    for (auto function : getOperation().getOps<func::FuncOp>())
      llvm::for_each(function, nn::hoistIntoUsersPass);
  }
};

} // namespace
} // namespace partita
