//===- BuildDirections.cpp - A function for the directions of a step ------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/RowShards.h"
#include "passes/Directions/DirectionBuilder.h"
#include "passes/Directions/Passes.h"

using namespace mlir;

namespace partita {

#define GEN_PASS_DEF_BUILDDIRECTIONS
#include "passes/Directions/Passes.h.inc"

namespace {

struct BuildDirectionsPass : impl::BuildDirectionsBase<BuildDirectionsPass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    for (auto step : llvm::to_vector(module.getOps<func::FuncOp>()))
      if ((step.getName() == "step" ||
           spmd::phaseOf(step) == spmd::Phase::step) &&
          llvm::any_of(step.getOps<nn::UpdateOp>(), nn::followsDirection) &&
          failed(addFunction(step)))
        return signalPassFailure();
  }

  LogicalResult addFunction(func::FuncOp step) {
    SymbolTable symbols(getOperation());
    dist::GridAttr grid = dist::gridOf(step);
    if (!grid || step->hasAttr(spmd::kClassAttr))
      return step.emitError("needs a plan, and must not be partitioned yet");
    OpBuilder builder(step);
    builder.setInsertionPointAfter(step);
    auto function = func::FuncOp::create(step.getLoc(), "directions",
                                         builder.getFunctionType({}, {}));
    symbols.insert(function, builder.getInsertionPoint());
    OpBuilder::atBlockEnd(function.addEntryBlock())
        .create<func::ReturnOp>(step.getLoc());
    spmd::setPhase(function, spmd::Phase::directions);
    if (auto pipeRank = step->getAttrOfType<IntegerAttr>(dist::kPipeRankAttr)) {
      function->setAttr(dist::kPipeRankAttr, pipeRank);
      grid = grid.getSubGrid(pipeRank.getInt());
    }

    DirectionBuilder b(function, grid, symbols);
    std::vector<Directed> matrices;
    for (auto update : step.getOps<nn::UpdateOp>()) {
      const nn::Optimizer &optimizer = nn::optimizerOf(update);
      if (!optimizer.hasDirection())
        continue;
      auto parameter = symbols.lookup<nn::VariableOp>(update.getVariable());
      Directed directed{parameter,
                        optimizer.withDefaults(optimizer.fromAttributes(
                            update.getHyperparameters())),
                        dist::RowShards(parameter).getLayout()};
      if (optimizer.direction == nn::Direction::adafactor)
        buildAdafactor(b, directed);
      else if (nn::savedShapeOf(parameter).size() > 1 &&
               parameter.getTensorType().getNumElements() > 0)
        matrices.push_back(directed);
      else
        return update.emitOpError("needs a matrix");
    }
    buildMuon(b, matrices);
    return success();
  }
};

} // namespace
} // namespace partita
