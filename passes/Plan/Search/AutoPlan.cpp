//===- AutoPlan.cpp - The search as a pass --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The driver and partita-opt must choose the same plan. So this pass only hands
// its options to the resolver, and applies the result to the module.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNDialect.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Arith/IR/Arith.h"
#include "mlir/Dialect/Math/IR/Math.h"
#include "passes/Plan/Apply/ApplyPlan.h"
#include "passes/Plan/Apply/NormGroups.h"
#include "passes/Plan/Search/Passes.h"
#include "passes/Plan/Search/Search.h"

using namespace mlir;

namespace partita {
#define GEN_PASS_DEF_AUTOPLAN
#include "passes/Plan/Search/Passes.h.inc"
} // namespace partita

namespace partita::planner {
namespace {

struct AutoPlanPass : impl::AutoPlanBase<AutoPlanPass> {
  using AutoPlanBase::AutoPlanBase;
  AutoPlanPass(SearchOptions options, Lowering lowering)
      : options(std::move(options)), lowering(std::move(lowering)) {
    ranks = this->options.ranks;
  }

  LogicalResult initialize(MLIRContext *context) override {
    for (const auto &[build, text] :
         {std::pair(&lowering.partition, partitionPipeline.getValue()),
          std::pair(&lowering.schedule, schedulePipeline.getValue())}) {
      if (*build)
        continue;
      OpPassManager parsed;
      if (failed(parsePassPipeline(text, parsed)))
        return emitError(UnknownLoc::get(context), "no pipeline: ") << text;
      *build = [parsed](OpPassManager &manager) { manager = parsed; };
    }
    return success();
  }

  void runOnOperation() override {
    ModuleOp module = getOperation();
    SearchOptions given = options;
    given.ranks = ranks;
    FailureOr<Resolution> resolved = resolvePlan(module, given, lowering);
    if (failed(resolved))
      return signalPassFailure();
    if (given.onResolved)
      given.onResolved(*resolved);
    OpPassManager apply(ModuleOp::getOperationName());
    plan::applyPlan(module, apply, resolved->plan);
    if (failed(runPipeline(apply, module)))
      return signalPassFailure();
    // Whoever brings a complete plan knows whether the step will run. That of
    // an entry for evaluations does not.
    if (!(given.decisions && given.decisions->isComplete) &&
        failed(plan::verifyNormGroups(module, "use a larger --batch")))
      signalPassFailure();
  }

  SearchOptions options;
  Lowering lowering;
};

} // namespace

std::unique_ptr<Pass> createAutoPlan(SearchOptions options, Lowering lowering) {
  return std::make_unique<AutoPlanPass>(std::move(options),
                                        std::move(lowering));
}

} // namespace partita::planner
