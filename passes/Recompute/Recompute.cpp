//===- Recompute.cpp - Copies forward operations into the backward pass ---===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/Downcasts.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Recomputed.h"
#include "mlir/IR/IRMapping.h"
#include "passes/Recompute/Passes.h"
#include "passes/Recompute/Recomputation.h"

using namespace mlir;
using namespace partita;
using namespace partita::recompute;

namespace partita {
#define GEN_PASS_DEF_RECOMPUTE
#include "passes/Recompute/Passes.h.inc"
} // namespace partita

namespace {

/// If `value` is a view of the 16-bit cast of a frozen weight, returns the
/// forward operations that make it from the weight, the last one first.
SmallVector<Operation *> castOfFrozen(Value value, const SymbolTable &symbols) {
  SmallVector<Operation *> chain;
  nn::ReadOp read;
  for (Operation *op = value.getDefiningOp();
       isa_and_nonnull<nn::CastOp, nn::ReshapeOp, nn::TransposeOp, nn::SliceOp>(
           op) &&
       nn::isForward(op);
       op = op->getOperand(0).getDefiningOp()) {
    chain.push_back(op);
    read = read ? read : dist::weightCastBy(op);
  }
  if (!read || symbols.lookup<nn::VariableOp>(read.getVariable()).getRole() !=
                   nn::Role::frozen)
    chain.clear();
  return chain;
}

/// Gives the backward pass casts of its own. A stage would otherwise keep one
/// cast of each frozen weight for each micro-batch in flight. Trained weights
/// need none of this, since their update writes a lasting 16-bit copy.
void castFrozenWeightsAgain(func::FuncOp step) {
  SymbolTable symbols(step->getParentOp());
  for (Operation &user : step.front()) {
    if (nn::isForward(&user))
      continue;
    for (OpOperand &use : user.getOpOperands()) {
      nn::PassBuilder builder(&user, nn::Pass::backward);
      IRMapping copies;
      SmallVector<Operation *> chain = castOfFrozen(use.get(), symbols);
      for (Operation *op : llvm::reverse(chain))
        builder.clone(*op, copies)
            ->setAttr(nn::kRematerializedAttr, builder.getI64IntegerAttr(0));
      use.set(copies.lookupOrDefault(use.get()));
    }
  }
}

struct RecomputePass : partita::impl::RecomputeBase<RecomputePass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    auto given = module->getAttrOfType<ArrayAttr>(dist::kRecomputeAttr);
    auto step = module.lookupSymbol<func::FuncOp>("step");
    bool hasStages = dist::PipelineAttr::of(module) != nullptr;
    if (!step || !(given || hasStages))
      return markAllAnalysesPreserved();
    if (failed(nn::verifyFunctions(module)) ||
        (given && failed(recompute(step, given))))
      return signalPassFailure();
    if (hasStages)
      castFrozenWeightsAgain(step);
  }

  LogicalResult recompute(func::FuncOp step, ArrayAttr given) {
    if (llvm::any_of(llvm::make_pointer_range(step.front()), nn::isRecomputed))
      return success();
    std::vector<std::string> patterns;
    for (StringRef pattern : given.getAsValueRange<StringAttr>())
      patterns.push_back(pattern.str());
    FailureOr<Recomputation> found = Recomputation::compute(step, patterns);
    if (failed(found))
      return failure();
    ActivationBytes bytes = found->activationBytes();
    keptBytes = bytes.kept;
    peakBytes = bytes.peak;
    numRecomputed = found->getReplays().size();
    found->apply();
    return success();
  }
};

} // namespace
