//===- FuseEpilogues.cpp - Bias and activation with the product -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Products of matrices take in what libraries compute on the way out of them.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Transforms/GreedyPatternRewriteDriver.h"
#include "passes/Fuse/Neighbours.h"
#include "passes/Fuse/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_FUSEEPILOGUES
#include "passes/Fuse/Passes.h.inc"
} // namespace partita

namespace {

/// What `add` adds to each row of `y`; null where it adds something else.
Value biasOf(AddOp add, Value y) {
  Value bias = add.getA() == y ? add.getB() : add.getA();
  // Numbers that are the same for all columns are part of a loop's text.
  auto constant = bias.getDefiningOp<ConstantOp>();
  bool isVector = shapeOf(bias) == shapeOf(y).take_back() &&
                  !(constant && constant.getValue().isSplat());
  return isVector && shapeOf(add.getY()) == shapeOf(y) ? bias : Value();
}

struct FuseBiasAndRelu : OpRewritePattern<MatmulOp> {
  FuseBiasAndRelu(ModuleOp module, mlir::Pass::Statistic &numFused)
      : OpRewritePattern(module.getContext()), numFused(numFused) {}

  LogicalResult matchAndRewrite(MatmulOp matmul,
                                PatternRewriter &rewriter) const override {
    auto add = onlyUser<AddOp>(matmul.getY());
    Value bias = add ? biasOf(add, matmul.getY()) : Value();
    if (!bias || !canTakeIn(matmul, add))
      return failure();
    // Gradients of relu read its result, so that nobody else needs the sum.
    auto relu = onlyUser<ReluOp>(add.getY());
    SmallVector<Location> parts = {matmul.getLoc(), add.getLoc()};
    if (relu)
      parts.push_back(relu.getLoc());
    // The bias may be computed after the matmul, but is ready at the sum.
    rewriter.setInsertionPoint(add);
    auto fused = rewriter.create<MatmulOp>(
        rewriter.getFusedLoc(parts), matmul.getA(), matmul.getB(), bias,
        matmul.getTransposeA(), matmul.getTransposeB(),
        /*relu=*/static_cast<bool>(relu), matmul.getAlpha(), matmul.getWide());
    fused.setTf32(matmul.getTf32());
    fused->setDiscardableAttrs(matmul->getDiscardableAttrDictionary());
    setPass(fused, passOf(add.getY()));
    if (relu)
      rewriter.replaceOp(relu, fused);
    rewriter.replaceOp(add, fused);
    rewriter.eraseOp(matmul);
    ++numFused;
    return success();
  }

  mlir::Pass::Statistic &numFused;
};

struct FuseEpiloguesPass : partita::impl::FuseEpiloguesBase<FuseEpiloguesPass> {
  void runOnOperation() override {
    RewritePatternSet patterns(&getContext());
    patterns.add<FuseBiasAndRelu>(getOperation(), numFused);
    // The driver is kept to the matmuls, so that it moves nothing else.
    SmallVector<Operation *> matmuls;
    getOperation().walk([&](MatmulOp matmul) { matmuls.push_back(matmul); });
    GreedyRewriteConfig config;
    config.strictMode = GreedyRewriteStrictness::ExistingOps;
    if (failed(applyOpPatternsAndFold(matmuls, std::move(patterns), config)))
      signalPassFailure();
  }
};

} // namespace
