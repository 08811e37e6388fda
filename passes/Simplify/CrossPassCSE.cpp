//===- CrossPassCSE.cpp - CSE that merges gradients with forward values ---===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Pass.h"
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
    eliminateCommonSubExpressions(rewriter, getAnalysis<DominanceInfo>(),
                                  getOperation());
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
