//===- FoldTransposes.cpp - Weight transposes inside matmuls --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// An unoptimised export transposes the weight of every linear layer, which
// would copy all weights and gradients in each step.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "passes/Simplify/KeptLayers.h"
#include "passes/Simplify/Passes.h"
#include "passes/Simplify/Rewrites.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_FOLDTRANSPOSES
#include "passes/Simplify/Passes.h.inc"
} // namespace partita

namespace {

struct FoldTransposesPass
    : partita::impl::FoldTransposesBase<FoldTransposesPass> {
  void runOnOperation() override {
    bool changed = false;
    getOperation().walk([&](MatmulOp matmul) {
      auto transpose = matmul.getB().getDefiningOp<TransposeOp>();
      if (!transpose || !transpose.getPermutation().equals({1, 0}) ||
          !transpose.getX().getDefiningOp<ReadOp>() ||
          simplify::isKept(transpose))
        return;
      matmul.getBMutable().assign(transpose.getX());
      matmul.setTransposeB(!matmul.getTransposeB());
      changed = true;
    });
    if (changed)
      simplify::finishRewrite(getOperation(), getArgument());
  }
};

} // namespace
