//===- ReverseSweep.cpp - Reverse-mode differentiation --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/ReverseSweep.h"
#include "llvm/ADT/StringExtras.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

/// Returns the operands to which `op` can pass gradients.
static OperandRange differentiableOperandsOf(Operation *op) {
  auto custom = dyn_cast<CustomGradientOp>(op);
  return custom ? custom.getInputs() : op->getOperands();
}

ReverseSweep::ReverseSweep(func::FuncOp step, ValueRange inputs)
    : step(step), forward(llvm::to_vector(llvm::make_pointer_range(
                      step.front().without_terminator()))),
      builder(step.front().getTerminator(), nn::Pass::backward),
      customGradients(step.front()), dependents(inputs.begin(), inputs.end()) {
  markDependents();
}

/// Collects the values that depend on a source through floating-point tensors.
/// An nn.stop_gradient ends the dependence.
void ReverseSweep::markDependents() {
  const SymbolTable symbols(step->getParentOp());
  for (Operation *op : forward) {
    bool depends = false;
    if (auto read = dyn_cast<ReadOp>(op)) {
      auto variable = symbols.lookup<VariableOp>(read.getVariable());
      depends = variable && variable.getRole() == Role::parameter;
    } else if (!isa<StopGradientOp>(op)) {
      depends = llvm::any_of(differentiableOperandsOf(op), [&](Value operand) {
        return isDependent(operand);
      });
    }
    if (!depends)
      continue;
    for (const Value result : op->getResults())
      if (isa<FloatType>(tensorType(result).getElementType()))
        dependents.insert(result);
  }
}

LogicalResult ReverseSweep::run() {
  bool failedAny = false;
  for (Operation *op : llvm::reverse(forward))
    failedAny |= failed(visit(op));
  return failure(failedAny);
}

/// Passes the gradients of the results of `op` on to its operands.
LogicalResult ReverseSweep::visit(Operation *op) {
  if (auto read = dyn_cast<ReadOp>(op)) {
    // Several reads of one variable share one gradient.
    if (const Value gradient = gradientOf(read.getValue())) {
      Value &sum = parameterGradients[read.getVariableAttr().getAttr()];
      sum = sum ? builder.create<AddOp>(gradient.getLoc(), sum, gradient)
                : gradient;
    }
    return success();
  }
  const SmallVector<Value> resultGrads = llvm::map_to_vector(
      op->getResults(), [&](Value result) { return gradientOf(result); });
  const OperandRange operands = differentiableOperandsOf(op);
  const SmallVector<bool> wanted = llvm::map_to_vector(
      operands, [&](Value operand) { return isDependent(operand); });
  if (llvm::none_of(resultGrads, [](Value each) { return bool(each); }) ||
      !llvm::is_contained(wanted, true))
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
  for (auto [i, operand] : llvm::enumerate(differentiableOperandsOf(op)))
    if (const Value gradient = operandGrads[i]; gradient && wanted[i])
      accumulate(operand, gradient);
  return success();
}

/// True if `value` leads back to a matmul through the first operands of adds,
/// reshapes and transposes.
bool ReverseSweep::isSumOfMatmuls(Value value) {
  // A weight in an unrolled loop has one term for each iteration, so such
  // chains can be long. Stop at the first value whose answer is cached.
  Value first = value;
  while (!sumsOfMatmuls.contains(first) &&
         isa_and_nonnull<ReshapeOp, TransposeOp, AddOp>(first.getDefiningOp()))
    first = first.getDefiningOp()->getOperand(0);
  const bool isSum =
      sumsOfMatmuls.lookup(first) ||
      isa_and_nonnull<MatmulOp, RoutedMatmulOp>(first.getDefiningOp());
  return sumsOfMatmuls[value] = isSum;
}

void ReverseSweep::accumulate(Value value, Value gradient) {
  Value &sum = gradients[value];
  // Reassociate (residual + matmul) + matmul as residual + (matmul + matmul).
  // Under tensor parallelism the matmuls give partial sums. If these are added
  // to each other first, they need one all-reduce instead of one each.
  auto earlier = sum ? sum.getDefiningOp<AddOp>() : AddOp();
  if (earlier && earlier->use_empty() && isSumOfMatmuls(gradient) &&
      isSumOfMatmuls(earlier.getB()) && !isSumOfMatmuls(earlier.getA())) {
    gradient =
        builder.create<AddOp>(gradient.getLoc(), earlier.getB(), gradient);
    sum = earlier.getA();
  }
  sum =
      sum ? builder.create<AddOp>(gradient.getLoc(), sum, gradient) : gradient;
}

/// Reports that `op` has no gradient, and names the sources that need it.
LogicalResult ReverseSweep::refuse(Operation *op) {
  SetVector<Value> needed;
  SmallVector<std::string> parameters, inputs;
  auto addOperandsOf = [&](Operation *user) {
    for (const Value operand : user->getOperands())
      if (isDependent(operand))
        needed.insert(operand);
  };
  addOperandsOf(op);
  for (size_t i = 0; i < needed.size(); ++i)
    if (auto input = dyn_cast<BlockArgument>(needed[i]))
      inputs.push_back(nameOfInput(input));
    else if (auto read = needed[i].getDefiningOp<ReadOp>())
      parameters.push_back(read.getVariable().str());
    else
      addOperandsOf(needed[i].getDefiningOp());
  InFlightDiagnostic error = op->emitError()
                             << "'" << op->getName() << "' has no gradient, ";
  if (parameters.empty())
    return error << "but that of the input '" << llvm::join(inputs, "', '")
                 << "' passes through it; leave the input out of --gradients "
                    "or replace the operation";
  return error << "but the parameters '" << llvm::join(parameters, "', '")
               << "' are trained through it; keep them constant or replace "
                  "the operation";
}

/// Removes nn.custom_gradient and nn.stop_gradient, which only guide the sweep.
static void eraseGradientMarks(ModuleOp module) {
  module.walk([](Operation *op) {
    if (auto custom = dyn_cast<CustomGradientOp>(op)) {
      custom->replaceAllUsesWith(custom.getValues());
      custom.erase();
      return;
    }
    // select(c, x, stop_gradient(x)) only masks the gradient of x. Without the
    // stop_gradient, both of its choices are x.
    auto select = dyn_cast<SelectOp>(op);
    const bool hasEqualChoices = select && select.getA() == select.getB() &&
                                 select.getA().getType() == select.getType();
    if (!hasEqualChoices && !isa<StopGradientOp>(op))
      return;
    op->getResult(0).replaceAllUsesWith(op->getOperands().back());
    op->erase();
  });
}

LogicalResult ReverseSweep::finish(Role unreached) {
  auto module = step->getParentOfType<ModuleOp>();
  for (auto variable : module.getOps<VariableOp>())
    if (variable.getRole() == Role::parameter &&
        !parameterGradients.contains(variable.getSymNameAttr()))
      variable.setRole(variable->hasAttr(kWrittenAttr) ? Role::state
                                                       : unreached);
  if (!step.getOps<CustomGradientOp>().empty())
    addSetting(module, kCustomGradientsSetting, "yes");
  eraseGradientMarks(module);
  // Gradient rules may build values that nobody needs.
  eraseDeadOperations(step);
  bool failedAny = false;
  module.walk([&](IncomingGradientOp placeholder) {
    emitError(placeholder.getLoc())
        << "an incoming gradient is used outside the rule of its custom "
           "gradient, where it is not known";
    failedAny = true;
  });
  return failure(failedAny);
}
