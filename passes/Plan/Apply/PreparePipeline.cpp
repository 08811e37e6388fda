//===- PreparePipeline.cpp - Micro-batches nobody asked for ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/DistDialect.h"
#include "dialects/NN/IR/NNOps.h"
#include "mlir/Pass/PassManager.h"
#include "passes/Partition/Passes.h"
#include "passes/Plan/Apply/Accumulation.h"
#include "passes/Plan/Apply/Passes.h"

using namespace mlir;

namespace partita {
#define GEN_PASS_DEF_PREPAREPIPELINE
#include "passes/Plan/Apply/Passes.h.inc"

namespace {

struct PreparePipelinePass : impl::PreparePipelineBase<PreparePipelinePass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    auto step = module.lookupSymbol<func::FuncOp>("step");
    if (!step || module->hasAttr(dist::kMicroBatchAttr))
      return markAllAnalysesPreserved();
    if (failed(nn::verifyFunctions(module)))
      return signalPassFailure();
    if (nn::batchOf(step).value_or(0) <= 1)
      return markAllAnalysesPreserved();
    const plan::AccumulationTrial trial = plan::tryAccumulation(module);
    const std::string why = trial.change.empty()
                                ? trial.error
                                : "micro-batches would change " + trial.change +
                                      "; --micro-batch N accepts that";
    if (!why.empty()) {
      emitWarning(UnknownLoc::get(&getContext()))
          << "the pipeline runs one micro-batch, so its stages wait for each "
             "other ("
          << why << ")";
      return markAllAnalysesPreserved();
    }
    module->setAttr(dist::kMicroBatchAttr,
                    DenseI64ArrayAttr::get(&getContext(), 1));
    module->setAttr(kOpenMicroBatchAttr, UnitAttr::get(&getContext()));
    OpPassManager manager(ModuleOp::getOperationName());
    manager.addPass(createPrepareAccumulation());
    if (failed(runPipeline(manager, module)))
      signalPassFailure();
  }
};

} // namespace
} // namespace partita
