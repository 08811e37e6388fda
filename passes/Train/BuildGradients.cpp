//===- BuildGradients.cpp - Reverse-mode gradients and updates ------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Turns a @step that only computes a loss into a training step, by appending
// the backward pass and one optimizer update for each parameter. Gradients are
// ordinary operations of the same function, so later passes shard, fuse and
// schedule them together with the forward pass.
//
// The method is reverse-mode automatic differentiation. @step is a single
// block, so one sweep from its last operation to its first is enough: when the
// sweep reaches an operation, all users of its results have contributed their
// gradients. The operation then builds its vector-Jacobian product (VJP), which
// turns the gradients of its results into those of its operands. Only
// *dependents*, the floating-point values that depend on a parameter, get one.
//
// For example, with the optimizer sgd, and with types left out:
//
//   %w  = nn.read @w
//   %h  = nn.mul %x, %w
//   %y  = nn.add %h, %w
//   %l  = nn.reduce sum %y
//
// gains these operations:
//
//   %dl = nn.constant 1.0      // backward: the gradient of the loss itself
//   %dy = nn.broadcast %dl     // backward: VJP of the reduce
//   %t  = nn.mul %dy, %x       // backward: VJP of the mul, for %w only
//   %dw = nn.add %dy, %t       // backward: %w has two uses
//   nn.sgd @w, %dw             // update
//
// The VJP of the add passes %dy on unchanged, and %x is no dependent. With loss
// scaling, %dl reads the variable @loss_scale instead of the constant.
//
// ReverseSweep builds the backward pass. BuildGradientsPass then adds the
// updates and the variables of the optimizer state, and cleans up.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/Optimizers/UpdateFormula.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Train/CustomGradients.h"
#include "passes/Train/HyperparameterOptions.h"
#include "passes/Train/IdleWeights.h"
#include "passes/Train/OptimizerChoice.h"
#include "passes/Train/Passes.h"
#include "llvm/ADT/MapVector.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_BUILDGRADIENTS
#include "passes/Train/Passes.h.inc"
} // namespace partita

namespace {

bool isFloat(Value value) {
  return isa<FloatType>(tensorType(value).getElementType());
}

/// Returns the operands to which `op` can pass gradients.
OperandRange inputsOf(Operation *op) {
  auto custom = dyn_cast<CustomGradientOp>(op);
  return custom ? custom.getInputs() : op->getOperands();
}

/// Builds the gradient of the loss with respect to every value that depends on
/// a parameter.
class ReverseSweep {
public:
  /// If `scale` names a variable, all gradients are multiplied by its value.
  explicit ReverseSweep(func::FuncOp step, FlatSymbolRefAttr scale = {})
      : step(step), scale(scale), customGradients(step.front()) {}

  /// Builds all gradient operations before the terminator. Fails after
  /// reporting every operation that has no gradient.
  LogicalResult run() {
    markDependents();
    Operation *terminator = step.front().getTerminator();
    Value loss = terminator->getOperand(0);
    if (!dependents.contains(loss))
      return refuseConstantLoss();
    auto forward = llvm::to_vector(
        llvm::make_pointer_range(step.front().without_terminator()));
    PassBuilder builder(terminator, nn::Pass::backward);
    gradients[loss] =
        scale ? builder.create<ReadOp>(loss.getLoc(), loss.getType(), scale)
                    .getValue()
              : scalarConstant(builder, loss.getLoc(),
                               tensorType(loss).getElementType(), 1.0);
    bool failedAny = false;
    for (Operation *op : llvm::reverse(forward))
      failedAny |= failed(visit(builder, op));
    return failure(failedAny);
  }

  /// Returns the gradient of each parameter that has one, in the order in which
  /// the sweep reached the parameters.
  const llvm::MapVector<StringAttr, Value> &getParameterGradients() const {
    return parameterGradients;
  }

private:
  /// Collects the values that depend on a parameter through floating-point
  /// tensors. An nn.stop_gradient ends the dependence.
  void markDependents() {
    SymbolTable symbols(step->getParentOp());
    for (Operation &op : step.front()) {
      bool depends = false;
      if (auto read = dyn_cast<ReadOp>(op)) {
        auto variable = symbols.lookup<VariableOp>(read.getVariable());
        depends = variable && variable.getRole() == Role::parameter;
      } else if (!isa<StopGradientOp>(op)) {
        depends = llvm::any_of(inputsOf(&op), [&](Value operand) {
          return dependents.contains(operand);
        });
      }
      if (!depends)
        continue;
      for (Value result : op.getResults())
        if (isFloat(result))
          dependents.insert(result);
    }
  }

  /// Passes the gradients of the results of `op` on to its operands.
  LogicalResult visit(OpBuilder &builder, Operation *op) {
    if (auto read = dyn_cast<ReadOp>(op)) {
      if (Value gradient = gradients.lookup(read.getValue()))
        addParameterGradient(builder, read, gradient);
      return success();
    }
    SmallVector<Value> resultGrads;
    bool any = false;
    for (Value result : op->getResults()) {
      resultGrads.push_back(gradients.lookup(result));
      any |= static_cast<bool>(resultGrads.back());
    }
    SmallVector<bool> wanted;
    for (Value operand : inputsOf(op))
      wanted.push_back(dependents.contains(operand));
    if (!any || llvm::none_of(wanted, [](bool w) { return w; }))
      return success();
    auto differentiable = dyn_cast<DifferentiableOp>(op);
    SmallVector<Value> operandGrads;
    if (auto custom = dyn_cast<CustomGradientOp>(op))
      operandGrads = customGradients.inlineRule(builder, custom, resultGrads);
    else if (!differentiable)
      return refuse(op);
    else if (failed(differentiable.buildVjp(builder, resultGrads, wanted,
                                            operandGrads)))
      return failure();
    for (auto [i, operand] : llvm::enumerate(inputsOf(op)))
      if (Value gradient = operandGrads[i]; gradient && wanted[i])
        accumulate(builder, operand, gradient);
    return success();
  }

  /// True if `value` leads back to a matmul through the first operands of adds,
  /// reshapes and transposes.
  bool isSumOfMatmuls(Value value) {
    // A weight in an unrolled loop has one term for each iteration, so such
    // chains can be long. Stop at the first value whose answer is cached.
    Value first = value;
    while (
        !sumsOfMatmuls.contains(first) &&
        isa_and_nonnull<ReshapeOp, TransposeOp, AddOp>(first.getDefiningOp()))
      first = first.getDefiningOp()->getOperand(0);
    bool isSum =
        sumsOfMatmuls.lookup(first) ||
        isa_and_nonnull<MatmulOp, RoutedMatmulOp>(first.getDefiningOp());
    return sumsOfMatmuls[value] = isSum;
  }

  /// Adds one more term to the gradient of `value`.
  void accumulate(OpBuilder &builder, Value value, Value gradient) {
    Value &sum = gradients[value];
    // Reassociate (residual + matmul) + matmul as residual + (matmul + matmul).
    // Under tensor parallelism the matmuls give partial sums. If these are
    // added to each other first, they need one all-reduce instead of one each.
    auto earlier = sum ? sum.getDefiningOp<AddOp>() : AddOp();
    if (earlier && earlier->use_empty() && isSumOfMatmuls(gradient) &&
        isSumOfMatmuls(earlier.getB()) && !isSumOfMatmuls(earlier.getA())) {
      gradient =
          builder.create<AddOp>(gradient.getLoc(), earlier.getB(), gradient);
      sum = earlier.getA();
    }
    sum = sum ? builder.create<AddOp>(gradient.getLoc(), sum, gradient)
              : gradient;
  }

  /// Several reads of one variable share one gradient.
  void addParameterGradient(OpBuilder &builder, ReadOp read, Value gradient) {
    StringAttr name = read.getVariableAttr().getAttr();
    Value &sum = parameterGradients[name];
    sum = sum ? builder.create<AddOp>(gradient.getLoc(), sum, gradient)
              : gradient;
  }

  /// Reports that there is nothing to train, with the flag that is likely to
  /// help.
  LogicalResult refuseConstantLoss() {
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

  /// Reports that `op` has no gradient, and names the parameters that need it.
  LogicalResult refuse(Operation *op) {
    llvm::SetVector<Operation *> slice;
    slice.insert(op);
    std::string names;
    for (size_t i = 0; i < slice.size(); ++i)
      for (Value operand : slice[i]->getOperands())
        if (Operation *producer = operand.getDefiningOp())
          if (dependents.contains(operand) && slice.insert(producer))
            if (auto read = dyn_cast<ReadOp>(producer))
              names += (names.empty() ? "'" : ", '") +
                       read.getVariable().str() + "'";
    return op->emitError() << "'" << op->getName()
                           << "' has no gradient, but the parameters " << names
                           << " are trained through it; keep them constant "
                              "or replace the operation";
  }

  func::FuncOp step;
  FlatSymbolRefAttr scale;
  CustomGradients customGradients;
  llvm::DenseSet<Value> dependents;
  llvm::DenseMap<Value, Value> gradients;
  llvm::DenseMap<Value, bool> sumsOfMatmuls;
  llvm::MapVector<StringAttr, Value> parameterGradients;
};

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
    if (!chosen) {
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
    ReverseSweep sweep(step, scale);
    if (failed(sweep.run()))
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
    freezeUnreached(module, sweep);
    if (!step.getOps<CustomGradientOp>().empty())
      addSetting(module, kCustomGradientsSetting, "yes");
    eraseGradientMarks(module);
    // Gradient rules may build values that nobody needs.
    eraseDeadOperations(step);
    module.walk([&](IncomingGradientOp placeholder) {
      emitError(placeholder.getLoc())
          << "an incoming gradient is used outside the rule of its custom "
             "gradient, where it is not known";
      signalPassFailure();
    });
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

  /// Stops training the parameters that got no gradient. One that the step
  /// writes becomes state. The others keep their values, as in PyTorch.
  static void freezeUnreached(ModuleOp module, const ReverseSweep &sweep) {
    for (auto variable : module.getOps<VariableOp>())
      if (variable.getRole() == Role::parameter &&
          !sweep.getParameterGradients().contains(variable.getSymNameAttr()))
        variable.setRole(variable->hasAttr(kWrittenAttr) ? Role::state
                                                         : Role::buffer);
  }

  /// Removes nn.custom_gradient and nn.stop_gradient, which only guide the
  /// sweep.
  static void eraseGradientMarks(ModuleOp module) {
    module.walk([](Operation *op) {
      if (auto custom = dyn_cast<CustomGradientOp>(op)) {
        custom->replaceAllUsesWith(custom.getValues());
        return custom.erase();
      }
      // select(c, x, stop_gradient(x)) only masks the gradient of x. Without
      // the stop_gradient, both of its choices are x.
      auto select = dyn_cast<SelectOp>(op);
      bool hasEqualChoices = select && select.getA() == select.getB() &&
                             select.getA().getType() == select.getType();
      if (!hasEqualChoices && !isa<StopGradientOp>(op))
        return;
      op->getResult(0).replaceAllUsesWith(op->getOperands().back());
      op->erase();
    });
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
