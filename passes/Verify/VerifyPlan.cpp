//===- VerifyPlan.cpp - Contract of the plan phase -----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Read-only check of splits and synchronisation.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/CompilerBug.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/NNOps.h"
#include "passes/Verify/Passes.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_VERIFYPLAN
#include "passes/Verify/Passes.h.inc"
} // namespace partita

namespace {

struct VerifyPlanPass : partita::impl::VerifyPlanBase<VerifyPlanPass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    grid = module->getAttrOfType<dist::GridAttr>(dist::kGridAttr);
    if (!grid) {
      dist::emitContractError(module, "plan") << "there must be a dist.grid";
      return signalPassFailure();
    }
    bool failedAny = false;
    module.walk([&](Operation *op) {
      if (auto split = op->getAttrOfType<dist::SplitAttr>(dist::kSplitAttr))
        failedAny |= failed(verifySplit(op, split));
      if (auto variable = dyn_cast<nn::VariableOp>(op))
        failedAny |= failed(verifySync(variable));
    });
    if (failedAny)
      signalPassFailure();
    markAllAnalysesPreserved();
  }

private:
  LogicalResult verifyAxis(Operation *op, Attribute axis) {
    StringRef name = cast<StringAttr>(axis).getValue();
    if (grid.findAxis(name) >= 0)
      return success();
    return dist::emitContractError(op, "plan")
           << "axis '" << name << "' is not one of the grid " << grid;
  }

  /// Operations with coupled dimensions are replaced before such a split.
  static bool canSplit(const nn::IterationSpace &space, int dim) {
    return space.dims[dim].kind == nn::DimKind::parallel ||
           space.dims[dim].kind == nn::DimKind::reduction;
  }

  LogicalResult verifySplit(Operation *op, dist::SplitAttr split) {
    auto partitionable = dyn_cast<nn::PartitionableOp>(op);
    if (!partitionable)
      return dist::emitContractError(op, "plan")
             << "'" << op->getName() << "' cannot be split but has " << split;
    nn::IterationSpace space = partitionable.getIterationSpace();
    for (auto [dim, axes] : llvm::zip(split.getDims(), split.getAxes())) {
      int found = space.find(dim.getValue());
      if (found < 0 || !canSplit(space, found)) {
        std::string names;
        for (auto [i, each] : llvm::enumerate(space.dims))
          if (canSplit(space, i))
            names += (names.empty() ? "" : ", ") + each.name;
        return dist::emitContractError(op, "plan")
               << "'" << op->getName() << "' cannot be split along '"
               << dim.getValue()
               << "'; it can along: " << (names.empty() ? "nothing" : names);
      }
      for (Attribute axis : axes)
        if (failed(verifyAxis(op, axis)))
          return failure();
    }
    return verifyBias(op, split);
  }

  /// Parts of a sum over input channels are added up; each with the bias would
  /// add it several times.
  LogicalResult verifyBias(Operation *op, dist::SplitAttr split) {
    auto conv = dyn_cast<nn::ConvOp>(op);
    if (!conv || !conv.getBias())
      return success();
    int64_t parts = grid.getSizeAlong(split.getAxesOf("ci"));
    if (parts == 1)
      return success();
    return dist::emitContractError(op, "plan")
           << "'" << op->getName()
           << "' is split along 'ci' and would add its bias " << parts
           << " times; add it to the sum instead, as "
              "partita-propagate-splits does";
  }

  LogicalResult verifySync(nn::VariableOp variable) {
    if (variable.getRole() != nn::Role::parameter)
      return success();
    auto sync = variable->getAttrOfType<dist::SyncAttr>(dist::kSyncAttr);
    if (!sync)
      return dist::emitContractError(variable, "plan")
             << "parameter '" << variable.getSymName() << "' has no dist.sync";
    const dist::SyncDefinition &method = dist::definitionOf(sync.getMethod());
    if (std::string why = method.whyIllegalIn(getOperation()); !why.empty())
      return variable.emitError()
             << "parameter '" << variable.getSymName() << "' cannot have "
             << method.name() << ": " << why;
    for (StringAttr axis : sync.getAxes())
      if (failed(verifyAxis(variable, axis)))
        return failure();
    return success();
  }

  dist::GridAttr grid;
};

} // namespace
