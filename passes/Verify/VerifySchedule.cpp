//===- VerifySchedule.cpp - Contract of the schedule phase ----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Runs the read-only checks of a scheduled program.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/Kernels/Kernel.h"
#include "dialects/NN/Optimizers/Optimizer.h"
#include "dialects/SPMD/IR/PhaseName.h"
#include "passes/Verify/Passes.h"
#include "passes/Verify/ScheduleChecks.h"
#include <map>

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_VERIFYSCHEDULE
#include "passes/Verify/Passes.h.inc"
} // namespace partita

namespace {

StringRef nameOf(Value value) {
  auto buffer = value.getDefiningOp<spmd::BufferOp>();
  return buffer ? buffer.getName() : "";
}

/// Gradients are added to the norm once, and updated with a factor that is
/// younger than that. tools/check proves the weights across ranks.
LogicalResult verifyClipping(func::FuncOp function) {
  llvm::DenseMap<Value, int> summed;
  llvm::DenseSet<Value> writtenSince;
  bool hasUpdated = false;
  for (Operation *op : spmd::actionsOf(function)) {
    if (auto call = dyn_cast<spmd::CommunicateOp>(op))
      writtenSince.insert(call.getBuffer());
    auto launch = dyn_cast<spmd::LaunchOp>(op);
    if (!launch)
      continue;
    ValueRange inputs = launch.getInputs();
    if (launch.getKernel() == nn::kSumOfSquares && !inputs.empty()) {
      if (hasUpdated)
        return emitScheduleError(launch)
               << "the gradient norm grows after an update";
      ++summed[inputs[0]];
      writtenSince.clear();
    } else if (nn::optimizerOfKernel(launch.getKernel())) {
      hasUpdated = true;
      // It reads the gradient, the factor and all outputs but a 16-bit copy.
      size_t updated = llvm::count_if(launch.getOutputs(), [&](Value output) {
        return llvm::is_contained(inputs, output);
      });
      if (inputs.size() != updated + 2 || !writtenSince.contains(inputs.back()))
        return emitScheduleError(launch)
               << "the update does not wait for the gradient norm";
      if (int times = summed.lookup(inputs[1]); times != 1)
        return emitScheduleError(launch)
               << "the gradient norm counts '" << nameOf(inputs[1]) << "' "
               << times << " times";
    } else {
      writtenSince.insert(launch.getOutputs().begin(),
                          launch.getOutputs().end());
    }
  }
  return success();
}

/// Nothing reads the result of a check, so a pass could lose it unnoticed.
LogicalResult verifyAssumptionsChecked(ModuleOp module) {
  auto messages = module->getAttrOfType<ArrayAttr>(nn::kAssumptionsAttr);
  if (!messages)
    return success();
  llvm::DenseSet<Attribute> checked;
  module.walk([&](spmd::LaunchOp launch) {
    if (launch.getKernel() == "nn.note_violation" && launch.getParamsAttr())
      checked.insert(launch.getParamsAttr().get("assumption"));
  });
  for (auto [index, message] : llvm::enumerate(messages))
    if (!checked.contains(Builder(module).getI64IntegerAttr(int64_t(index))))
      return emitScheduleError(module) << "no rank checks " << message;
  return success();
}

struct VerifySchedulePass
    : partita::impl::VerifyScheduleBase<VerifySchedulePass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    bool failedAny = failed(verifyAssumptionsChecked(module));
    std::map<StringRef, SmallVector<func::FuncOp>> functionsOfPhase;
    for (auto function : module.getOps<func::FuncOp>()) {
      spmd::ClassOp classOp = spmd::classOf(function);
      bool hasArena = classOp && classOp.getArenaBytes();
      if (!hasArena || !function.getBody().hasOneBlock()) {
        emitScheduleError(function)
            << (hasArena ? "the function needs a body of one block"
                         : "the function belongs to no class with an arena");
        failedAny = true;
        continue;
      }
      failedAny |= failed(verifyArenaUse(function, *classOp.getArenaBytes()));
      failedAny |= failed(verifyMendedBorders(function));
      failedAny |= failed(verifyRemapSources(function));
      if (module->hasAttr(kClipNormAttr))
        failedAny |= failed(verifyClipping(function));
      functionsOfPhase[spmd::phaseNameOf(function)].push_back(function);
    }
    for (const auto &[phase, functions] : functionsOfPhase)
      failedAny |= failed(verifyCollectivesMatch(functions));
    if (failedAny)
      signalPassFailure();
    markAllAnalysesPreserved();
  }
};

} // namespace
