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
#include "passes/Plan/Apply/Passes.h"
#include <thread>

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
    if (std::string why = whyNoAccumulation(module); !why.empty()) {
      emitWarning(UnknownLoc::get(&getContext()))
          << "the pipeline runs one micro-batch, so its stages wait for each "
             "other ("
          << why << ")";
      return markAllAnalysesPreserved();
    }
    askForMicroBatches(module);
    module->setAttr(kOpenMicroBatchAttr, UnitAttr::get(&getContext()));
    OpPassManager manager(ModuleOp::getOperationName());
    manager.addPass(createPrepareAccumulation());
    if (failed(runPipeline(manager, module)))
      signalPassFailure();
  }

  void askForMicroBatches(ModuleOp module) {
    module->setAttr(dist::kMicroBatchAttr,
                    DenseI64ArrayAttr::get(&getContext(), 1));
  }

  /// Tries it on a copy, since the preparation rewrites the step first.
  std::string whyNoAccumulation(ModuleOp module) {
    OwningOpRef<ModuleOp> copy = module.clone();
    askForMicroBatches(*copy);
    std::string why;
    // Other threads of a search have diagnostics of their own.
    std::thread::id thread = std::this_thread::get_id();
    ScopedDiagnosticHandler handler(&getContext(), [&](Diagnostic &diagnostic) {
      if (std::this_thread::get_id() != thread)
        return failure();
      if (diagnostic.getSeverity() == DiagnosticSeverity::Error)
        why = diagnostic.str();
      return success();
    });
    PassManager manager(&getContext());
    manager.enableVerifier(false);
    manager.addPass(createPrepareAccumulation());
    return succeeded(manager.run(*copy)) ? "" : why;
  }
};

} // namespace
} // namespace partita
