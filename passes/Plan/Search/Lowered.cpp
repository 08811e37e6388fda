//===- Lowered.cpp - A copy of the module, lowered on trial ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Search/Lowered.h"
#include "dialects/Dist/Interfaces/Refusal.h"
#include "mlir/IR/Verifier.h"
#include "passes/Partition/Passes.h"
#include "passes/Plan/Search/Passes.h"
#include <thread>

using namespace mlir;

namespace partita::planner {

void Lowered::run(function_ref<void(OpPassManager &)> build, bool verifies) {
  if (!error.empty())
    return;
  std::thread::id thread = std::this_thread::get_id();
  ScopedDiagnosticHandler handler(
      module->getContext(), [&](Diagnostic &diagnostic) {
        if (std::this_thread::get_id() != thread)
          return failure();
        if (error.empty() &&
            diagnostic.getSeverity() == DiagnosticSeverity::Error) {
          error = diagnostic.str();
          location = diagnostic.getLocation();
          isRefused = dist::isRefusal(diagnostic);
        }
        return success();
      });
  PassManager manager(module->getContext());
  manager.enableVerifier(false);
  build(manager);
  bool isDone = (!verifies || succeeded(mlir::verify(*module))) &&
                succeeded(manager.run(*module));
  if (!isDone && error.empty())
    error = "a pass failed without a message";
}

void addPlanPassesFor(ModuleOp module, OpPassManager &manager,
                      const plan::PlanOptions &options) {
  if (options.decisions && !options.decisions->microBatch.empty() &&
      !module->hasAttr(dist::kMicroBatchAttr)) {
    module->setAttr(dist::kMicroBatchAttr,
                    DenseI64ArrayAttr::get(module.getContext(),
                                           options.decisions->microBatch));
    manager.addPass(createPrepareAccumulation());
  }
  plan::addPlanPasses(manager, options);
  // Stages come last, since cuts depend on all that the other passes decide.
  if (dist::PipelineChoice pipeline = options.merged().pipeline;
      pipeline.hasStages()) {
    std::vector<std::string> rules;
    llvm::transform(pipeline.rules, std::back_inserter(rules),
                    std::mem_fn(&dist::StageRule::str));
    manager.addPass(createAssignStages({pipeline.firstLayers, rules}));
  }
}

} // namespace partita::planner
