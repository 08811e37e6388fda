//===- Configure.cpp - The machine of a module, and what fits on it -------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Offload.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/Dist/Machine/HostMemory.h"
#include "dialects/Dist/Machine/RankDevices.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/SizeLimits.h"
#include "dialects/SPMD/IR/Entries.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Analysis/Cost/OpCost.h"
#include "passes/Phases/Passes.h"
#include "passes/Phases/Pipelines.h"
#include "passes/Phases/SampleMixing.h"
#include "runtime/text/Quantity.h"

using namespace mlir;

namespace partita {
#define GEN_PASS_DEF_CONFIGURE
#define GEN_PASS_DEF_VERIFYFITS
#include "passes/Phases/Passes.h.inc"

static LogicalResult loadMachine(ModuleOp module, StringRef path) {
  Location loc = UnknownLoc::get(module.getContext());
  std::vector<cost::Machine> machines;
  if (llvm::Error error = cost::loadMachines(path).moveInto(machines))
    return emitError(loc, toString(std::move(error)));
  if (machines.size() > 1)
    return emitError(loc) << path << " has " << machines.size()
                          << " machines, expected one";
  for (cost::DeviceGroup &group : machines.front().groups)
    group.keepUsableMemory();
  cost::setMachine(module, machines.front());
  return success();
}

/// Returns the flags that could still save memory, each followed by ", ".
static std::string listUnusedSavings(ModuleOp module) {
  auto settings = dist::PlanSettings::of(module);
  bool hasPeers = cost::ranksOf(module) > 1;
  bool shardsValues =
      llvm::any_of(module.getOps<nn::VariableOp>(), [](nn::VariableOp each) {
        return dist::placementsOf(
                   each->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr))
            .shardsValue();
      });
  std::string text;
  for (auto [flag, isUnused] :
       {std::pair("--micro-batch 1, ",
                  settings.microBatch.empty() ||
                      *llvm::max_element(settings.microBatch) > 1),
        std::pair("--recompute auto, ", settings.recompute.empty()),
        std::pair("--zero 3, ",
                  hasPeers && !shardsValues &&
                      (!settings.gossip || settings.zeroGroup > 0)),
        std::pair("--pipeline N, ",
                  hasPeers && !settings.pipeline.hasStages())})
    text += isUnused ? flag : "";
  return text;
}

/// Without a machine, the budgets of a saved plan stand for its devices.
static LogicalResult verifyBudgets(ModuleOp module) {
  for (auto rankClass : module.getOps<spmd::ClassOp>()) {
    auto arena = double(rankClass.getArenaBytes().value_or(0));
    auto budget = double(dist::Offload(module).budgetOf(rankClass.getRanks()));
    if (arena > budget)
      return emitError(UnknownLoc::get(module.getContext()))
             << "class " << rankClass.getSymName() << " needs "
             << formatBytes(arena) << ", expected at most the "
             << formatBytes(budget)
             << " of the plan's \"device_budgets\"; give the options that it "
                "was planned with, or plan again with --machine";
  }
  return success();
}

LogicalResult verifyFits(ModuleOp module) {
  std::optional<cost::Machine> machine = cost::figuresOf(module);
  if (!machine)
    return verifyBudgets(module);
  MLIRContext *context = module.getContext();
  LogicalResult fits =
      cost::verifyRanks(context, *machine, cost::ranksOf(module));
  if (ArrayRef<int64_t> devices = cost::devicesOf(module);
      !devices.empty() && *llvm::max_element(devices) >= machine->devices())
    return emitError(UnknownLoc::get(context))
           << "--machine: the plan puts a rank on device "
           << *llvm::max_element(devices)
           << ", expected one of the devices 0 to " << machine->devices() - 1
           << "; plan again for this machine, or remove \"devices\" from the "
              "plan file";
  // A pipeline may have dozens of classes, and one remedy serves them all.
  if (auto all = cost::overflowsOf(module, *machine); !all.empty()) {
    const cost::Overflow &overflow =
        *llvm::max_element(all, [](const auto &a, const auto &b) {
          return a.bytes - a.room() < b.bytes - b.room();
        });
    auto state = double(module.lookupSymbol<spmd::ClassOp>(overflow.inClass)
                            .getPersistentBytes()
                            .value_or(0));
    fits = emitError(UnknownLoc::get(context))
           << "--machine: class " << overflow.inClass << " needs "
           << formatBytes(overflow.bytes) << ", expected at most the "
           << formatBytes(overflow.room()) << " of '" << overflow.device->name
           << "'; try more ranks, " << listUnusedSavings(module)
           << (module->hasAttr(dist::kOffloadAttr) ||
                       cost::computeCapabilityOf(*overflow.device) == 0
                   ? ""
                   : "--offload auto, ")
           << "or --search on without a grid or plan file. Weights, gradients "
              "and optimizer state take "
           << formatBytes(state) << ", activations and buffers "
           << formatBytes(overflow.bytes - state)
           << (overflow.outside.excess > 0
                   ? ". Outside the arena lie " + overflow.outside.describe()
                   : "");
  }
  if (cost::HostUse host = cost::fullestHostOf(module, *machine); !host.fits())
    return emitError(UnknownLoc::get(context))
           << "--machine: the ranks of node " << host.node << " offload "
           << formatBytes(host.bytes) << ", expected at most the "
           << formatBytes(host.capacity)
           << " that its 'host_memory' leaves them; try more host memory or "
              "nodes, fewer kinds in --offload, or smaller state with "
              "--state-type bf16 or --optimizer adamw_8bit";
  return fits;
}

/// Profiles are of the unsharded step, which the simulator no longer sees.
static void noteSampleFlops(ModuleOp module) {
  std::optional<cost::Machine> machine = cost::figuresOf(module);
  auto step = module.lookupSymbol<func::FuncOp>("step");
  if (machine && step && phaseOf(module) == Phase::train &&
      llvm::any_of(machine->groups, [](const cost::DeviceGroup &group) {
        return !group.profile.points.empty();
      }))
    module->setAttr(kSampleFlopsAttr,
                    Builder(module).getF64FloatAttr(cost::sampleFlopsOf(step)));
}

namespace {

struct ConfigurePass : impl::ConfigureBase<ConfigurePass> {
  using ConfigureBase::ConfigureBase;

  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (!machineFile.empty() && failed(loadMachine(module, machineFile)))
      return signalPassFailure();
    if (llvm::any_of(microBatch, [](int64_t size) { return size < 1; })) {
      emitError(module.getLoc(), "--micro-batch: expected positive sizes");
      return signalPassFailure();
    }
    // Layers are fused by now, and the passes from here on add up sizes.
    if (phaseOf(module) == Phase::train && failed(nn::verifyTotalSize(module)))
      return signalPassFailure();
    if (!microBatch.empty())
      module->setAttr(dist::kMicroBatchAttr,
                      DenseI64ArrayAttr::get(&getContext(), *microBatch));
    if (downcast)
      module->setAttr(dist::kDowncastAttr, UnitAttr::get(&getContext()));
    if (defaultRewrites)
      nn::noteRewrite(module, nn::kDefaultRewrites);
    for (StringRef setting : settings)
      nn::addSetting(module, setting.split('=').first,
                     setting.split('=').second);
    if (auto forward = module.lookupSymbol<func::FuncOp>("forward"))
      if (std::optional<int64_t> batch = nn::batchOf(forward))
        module->setAttr(kBatchAttr, Builder(module).getI64IntegerAttr(*batch));
    noteSampleFlops(module);
    if (phaseOf(module) == Phase::train)
      noteSampleMixing(module);
    // The machine may be new.
    cost::updateDeviceBudgets(module);
    // No operation has changed, so none needs to be verified again.
    markAllAnalysesPreserved();
  }
};

struct VerifyFitsPass : impl::VerifyFitsBase<VerifyFitsPass> {
  void runOnOperation() override {
    // Such an entry has to fit only once its step is dropped.
    if (!getOperation()->hasAttr(spmd::kEvaluatesOnlyAttr) &&
        failed(verifyFits(getOperation())))
      signalPassFailure();
    markAllAnalysesPreserved();
  }
};

} // namespace
} // namespace partita
