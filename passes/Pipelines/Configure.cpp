//===- Configure.cpp - The machine of a module, and what fits on it -------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "dialects/SPMD/IR/SPMDDialect.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Analysis/Calibration/MachineFile.h"
#include "passes/Pipelines/Passes.h"
#include "passes/Pipelines/Pipelines.h"
#include "runtime/text/Quantity.h"

using namespace mlir;

namespace partita {
#define GEN_PASS_DEF_CONFIGURE
#define GEN_PASS_DEF_VERIFYFITS
#include "passes/Pipelines/Passes.h.inc"

static LogicalResult loadMachine(ModuleOp module, StringRef path) {
  Location loc = UnknownLoc::get(module.getContext());
  std::string error;
  std::vector<cost::Machine> machines = cost::loadMachines(path, error);
  if (machines.empty())
    return emitError(loc, error);
  if (machines.size() > 1)
    return emitError(loc) << path << " has " << machines.size()
                          << " machines, expected one";
  cost::setMachine(module, machines.front());
  return success();
}

LogicalResult verifyFits(ModuleOp module) {
  std::optional<cost::Machine> machine = cost::figuresOf(module);
  if (!machine)
    return success();
  MLIRContext *context = module.getContext();
  LogicalResult fits =
      cost::verifyRanks(context, *machine, cost::ranksOf(module));
  const cost::DeviceKind &device = machine->smallest();
  for (auto classOp : module.getOps<spmd::ClassOp>())
    if (int64_t bytes = classOp.getArenaBytes().value_or(0);
        double(bytes) > device.memory)
      fits = emitError(UnknownLoc::get(context))
             << "--machine: class " << classOp.getSymName() << " needs "
             << formatBytes(double(bytes)) << ", expected at most the "
             << formatBytes(device.memory) << " of '" << device.name
             << "'; try more ranks, a smaller batch, or splits of the layers "
                "with the largest parameters (model) or activations (batch, "
                "domain), or --micro-batch";
  return fits;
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
    if (!microBatch.empty())
      module->setAttr(dist::kMicroBatchAttr,
                      DenseI64ArrayAttr::get(&getContext(), *microBatch));
    if (auto forward = module.lookupSymbol<func::FuncOp>("forward"))
      if (std::optional<int64_t> batch = nn::batchOf(forward))
        module->setAttr("partita.batch",
                        Builder(module).getI64IntegerAttr(*batch));
    // No operation has changed, so none needs to be verified again.
    markAllAnalysesPreserved();
  }
};

struct VerifyFitsPass : impl::VerifyFitsBase<VerifyFitsPass> {
  void runOnOperation() override {
    if (failed(verifyFits(getOperation())))
      signalPassFailure();
    markAllAnalysesPreserved();
  }
};

} // namespace
} // namespace partita
