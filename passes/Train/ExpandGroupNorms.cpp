//===- ExpandGroupNorms.cpp - Group norms as statistics and loops ---------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "passes/Train/Passes.h"

namespace partita {
#define GEN_PASS_DEF_EXPANDGROUPNORMS
#include "passes/Train/Passes.h.inc"

namespace {

struct ExpandGroupNormsPass : impl::ExpandGroupNormsBase<ExpandGroupNormsPass> {
  void runOnOperation() override {
    getOperation().walk([](nn::GroupNormOp norm) {
      nn::PassBuilder builder(norm);
      norm.replaceAllUsesWith(norm.expand(builder));
      norm.erase();
    });
  }
};

} // namespace
} // namespace partita
