//===- BuildGradients.cpp - Reverse-mode gradients and updates ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Turns a @step that only computes a loss into a training step, by appending
// the backward pass (ReverseSweep.h) and one optimizer update for each
// parameter. For example, with the optimizer sgd, and with types left out:
//
//   %w  = nn.read @w
//   %y  = nn.mul %x, %w
//   %l  = nn.reduce sum %y
//
// gains these operations:
//
//   %dl = nn.constant 1.0      // backward: the gradient of the loss itself
//   %dy = nn.broadcast %dl     // backward: from the reduce
//   %dw = nn.mul %dy, %x       // backward: from the mul
//   nn.sgd @w, %dw             // update
//
// With loss scaling, %dl reads the variable @loss_scale instead.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/Function.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/Optimizers/UpdateFormula.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/HyperparameterOptions.h"
#include "passes/Train/IdleWeights.h"
#include "passes/Train/OptimizerChoice.h"
#include "passes/Train/Passes.h"
#include "passes/Train/ReverseSweep.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_BUILDGRADIENTS
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

/// Reports that there is nothing to train, with the flag that is likely to
/// help.
LogicalResult refuseConstantLoss(func::FuncOp step) {
  auto variables = step->getParentOfType<ModuleOp>().getOps<VariableOp>();
  if (llvm::any_of(variables, [](VariableOp each) {
        return each.getRole() == Role::frozen;
      }))
    return step.emitError(
        "all parameters that the loss depends on are frozen; --unfreeze "
        "PATTERN or --lora PATTERN=RANK leaves something to train");
  return step.emitError(
      "the loss does not depend on any parameter; --train-constants trains "
      "weights that are Constant or ConstantOfShape nodes");
}

/// If `scale` names a variable, all gradients are multiplied by its value.
LogicalResult differentiateLoss(func::FuncOp step, ReverseSweep &sweep,
                                FlatSymbolRefAttr scale) {
  Value loss = step.front().getTerminator()->getOperand(0);
  if (!sweep.isDependent(loss))
    return refuseConstantLoss(step);
  OpBuilder &builder = sweep.getBuilder();
  sweep.accumulate(
      loss, scale ? builder.create<ReadOp>(loss.getLoc(), loss.getType(), scale)
                        .getValue()
                  : scalarConstant(builder, loss.getLoc(),
                                   tensorType(loss).getElementType(), 1.0));
  return sweep.run();
}

struct BuildGradientsPass
    : partita::impl::BuildGradientsBase<BuildGradientsPass> {
  using BuildGradientsBase::BuildGradientsBase;
  BuildGradientsPass() = default;
  /// Pass::clone copies the values of options, so this need not copy them.
  BuildGradientsPass(const BuildGradientsPass &other)
      : BuildGradientsBase(other) {}

  HyperparameterOptions hyperparameters{*this};

  void runOnOperation() override {
    ModuleOp module = getOperation();
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    auto step = module.lookupSymbol<func::FuncOp>("step");
    if (!step || step.getNumResults() != 1 ||
        cast<RankedTensorType>(step.getResultTypes()[0]).getRank() != 0) {
      module.emitError("has no function @step with a scalar loss");
      return signalPassFailure();
    }
    const Optimizer *chosen = findOptimizer(optimizer);
    if (!chosen || optimizer == kExportOptimizer) {
      module.emitError() << "unknown optimizer '" << optimizer << "'; use "
                         << optimizerNames();
      return signalPassFailure();
    }
    if (!std::isfinite(clipNorm) || clipNorm < 0) {
      module.emitError("clip-norm: expected a positive number");
      return signalPassFailure();
    }
    FailureOr<OptimizerChoices> choices =
        chooseOptimizers(module, {chosen, hyperparameters.get()}, *groups);
    if (failed(choices))
      return signalPassFailure();
    symbols.emplace(module);
    FlatSymbolRefAttr scale;
    if (lossScale != 0.0)
      scale = addScaling(module);
    if (mayLackGradients && failed(refuseLostGradients(step)))
      return signalPassFailure();
    ReverseSweep sweep(step);
    if (failed(differentiateLoss(step, sweep, scale)))
      return signalPassFailure();
    PassBuilder builder(step.front().getTerminator(), nn::Pass::update);
    // The parameters whose optimizer, Muon or Adafactor, computes an update
    // direction from the gradient of the whole matrix.
    SmallVector<Attribute> directed;
    for (auto [name, gradient] : sweep.getParameterGradients()) {
      auto parameter = symbols->lookup<VariableOp>(name);
      const OptimizerChoice &own = (*choices)[parameter];
      buildUpdate(builder, parameter.getLoc(), own.optimizer->name,
                  own.optimizer->toAttributes(&getContext(), own.given),
                  FlatSymbolRefAttr::get(name),
                  addStates(parameter, {*own.optimizer, own.given}), gradient,
                  unscale);
      if (own.optimizer->hasDirection())
        directed.push_back(name);
    }
    if (!directed.empty())
      module->setAttr(kDirectedAttr, builder.getArrayAttr(directed));
    numParameters = sweep.getParameterGradients().size();
    // Parameters without a gradient keep their values, as in PyTorch.
    if (failed(sweep.finish(Role::buffer)))
      return signalPassFailure();
    module->setAttr(kOptimizerAttr, builder.getStringAttr(optimizer));
    module->setAttr(kLrAttr, builder.getF64FloatAttr(lr));
    if (clipNorm != 0.0)
      module->setAttr(kClipNormAttr, builder.getF64FloatAttr(clipNorm));
  }

private:
  /// Adds the variables in which loss scaling keeps its state between steps,
  /// and returns the scale. They are updated by code that a later phase adds,
  /// after the gradients are reduced; see passes/Schedule/GradientNorm.h.
  FlatSymbolRefAttr addScaling(ModuleOp module) {
    auto builder = OpBuilder::atBlockBegin(module.getBody());
    auto type = RankedTensorType::get({}, builder.getF32Type());
    auto add = [&](StringRef wanted, double value) {
      return addVariable(builder, module.getLoc(), wanted.str(), type, value);
    };
    FlatSymbolRefAttr scale = add("loss_scale", lossScale);
    unscale = add("loss_scale.unscale", 0.0);
    module->setAttr(kLossScaleAttr, scale);
    module->setAttr(kUnscaleAttr, unscale);
    module->setAttr(kGoodStepsAttr, add("loss_scale.good_steps", 0.0));
    return scale;
  }

  FlatSymbolRefAttr addVariable(OpBuilder &builder, Location loc,
                                std::string name, RankedTensorType type,
                                double value, Attribute savedShape = {}) {
    // A model may use the name already.
    while (symbols->lookup(name))
      name += "_";
    auto variable = builder.create<VariableOp>(
        loc, name, Role::optimizer, type,
        DenseElementsAttr::get(
            type, builder.getFloatAttr(type.getElementType(), value)));
    symbols->insert(variable);
    if (savedShape)
      variable->setAttr(kSavedShapeAttr, savedShape);
    return FlatSymbolRefAttr::get(&getContext(), name);
  }

  /// Adds a variable for each state of the optimizer, such as Adam's two
  /// moments, and returns their symbols.
  SmallVector<Attribute> addStates(VariableOp parameter,
                                   const UpdateFormula &formula) {
    OpBuilder builder(&getContext());
    builder.setInsertionPointAfter(parameter);
    SmallVector<Attribute> states;
    for (auto [name, initial] :
         llvm::zip_equal(formula.stateNames, formula.initialStates))
      states.push_back(addVariable(builder, parameter.getLoc(),
                                   (parameter.getSymName() + "." + name).str(),
                                   parameter.getTensorType(), initial,
                                   parameter->getAttr(kSavedShapeAttr)));
    return states;
  }

  /// With loss scaling, the variable by which updates multiply their gradients.
  FlatSymbolRefAttr unscale;
  std::optional<SymbolTable> symbols;
};

} // namespace

std::unique_ptr<mlir::Pass>
partita::createBuildGradients(const BuildGradientsOptions &options,
                              const Hyperparameters &hyperparameters) {
  auto pass = std::make_unique<BuildGradientsPass>(options);
  pass->hyperparameters.set(hyperparameters);
  return pass;
}
