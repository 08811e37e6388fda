//===- IdleWeights.cpp - Weights that stay or move unexpectedly -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Train/IdleWeights.h"
#include "llvm/ADT/SetVector.h"
#include "llvm/ADT/StringExtras.h"
#include "llvm/ADT/StringSet.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

/// Returns "'a', 'b' and 7 more".
static std::string quoteSome(ArrayRef<StringRef> names) {
  constexpr size_t kMostNamed = 6;
  std::string text =
      "'" + llvm::join(names.take_front(kMostNamed), "', '") + "'";
  if (names.size() > kMostNamed)
    text += " and " + std::to_string(names.size() - kMostNamed) + " more";
  return text;
}

//===----------------------------------------------------------------------===//
// Gradients that are always zero
//===----------------------------------------------------------------------===//

/// Returns q if `op` is x + (q - x), and else null. That is what remains of the
/// straight-through estimator x + (q - x).detach() when an exporter drops the
/// detach.
static Value cancelledTo(Operation *op) {
  if (!isa<AddOp>(op))
    return {};
  for (const int side : {0, 1})
    if (auto difference = op->getOperand(side).getDefiningOp<SubOp>();
        difference && difference.getB() == op->getOperand(1 - side))
      return difference.getA();
  return {};
}

namespace {

/// Follows the gradient of the loss back to the parameters.
class GradientPaths {
public:
  explicit GradientPaths(func::FuncOp step) : symbols(step->getParentOp()) {
    Operation *exit = step.front().getTerminator();
    values.insert(exit->operand_begin(), exit->operand_end());
  }

  /// Follows all paths on which the gradient may be nonzero, and returns the
  /// parameters that no earlier call has reached.
  SmallVector<StringRef> follow() {
    SmallVector<StringRef> reached;
    for (; next < values.size(); ++next) {
      Operation *op = values[next].getDefiningOp();
      if (!op || isa<StopGradientOp>(op) ||
          !isa<FloatType>(tensorType(values[next]).getElementType()))
        continue;
      if (auto read = dyn_cast<ReadOp>(op)) {
        auto variable = symbols.lookup<VariableOp>(read.getVariable());
        if (variable && variable.getRole() == Role::parameter &&
            known.insert(read.getVariable()).second)
          reached.push_back(read.getVariable());
      } else if (const Value rest = cancelledTo(op)) {
        values.insert(rest);
        barriers.push_back(op);
      } else if (isa<FloorOp, CeilOp, RoundOp, SignOp>(op)) {
        barriers.push_back(op);
      } else {
        auto custom = dyn_cast<CustomGradientOp>(op);
        const OperandRange inputs =
            custom ? custom.getInputs() : op->getOperands();
        values.insert(inputs.begin(), inputs.end());
      }
    }
    return reached;
  }

  /// Lets the next call of `follow` continue through one of the `barriers`.
  void pass(Operation *barrier) {
    values.insert(barrier->operand_begin(), barrier->operand_end());
  }

  /// The operations with a zero gradient at which `follow` has stopped.
  SmallVector<Operation *> barriers;

private:
  SymbolTable symbols;
  SetVector<Value> values;
  size_t next = 0;
  llvm::StringSet<> known;
};

} // namespace

LogicalResult partita::refuseLostGradients(func::FuncOp step) {
  GradientPaths paths(step);
  paths.follow();
  SmallVector<StringRef> idle;
  Operation *cause = nullptr;
  for (size_t i = 0; i < paths.barriers.size(); ++i) {
    paths.pass(paths.barriers[i]);
    idle.append(paths.follow());
    if (!cause && !idle.empty())
      cause = paths.barriers[i];
  }
  if (!cause)
    return success();
  return emitError(cause->getLoc())
         << "the gradient of " << quoteSome(idle)
         << " is always 0, since it has to pass through this "
         << (isa<AddOp>(cause) ? "x + (q - x)"
                               : cause->getName().stripDialect())
         << ", so they would learn nothing; partita_torch.export keeps a "
            "detach or a custom gradient. Otherwise --freeze them, take a loss "
            "of an earlier tensor as in --loss TENSOR=mse, or pass --no-strict";
}

//===----------------------------------------------------------------------===//
// Layers that --freeze has skipped
//===----------------------------------------------------------------------===//

SkippedLayers::SkippedLayers(ModuleOp module) {
  auto forward = module.lookupSymbol<func::FuncOp>("forward");
  if (!forward)
    return;
  SymbolTable symbols(module);
  // These values are weights, or views of them.
  DenseMap<Value, VariableOp> weightOf;
  for (Operation &op : forward.front()) {
    if (auto read = dyn_cast<ReadOp>(op)) {
      weightOf[read] = symbols.lookup<VariableOp>(read.getVariable());
    } else if (isa<ReshapeOp, TransposeOp, CastOp>(op) &&
               weightOf.contains(op.getOperand(0))) {
      weightOf[op.getResult(0)] = weightOf.lookup(op.getOperand(0));
    } else {
      // A tied embedding table counts only at its first use, and not again at
      // the output layer.
      Step &step = steps.emplace_back(Step{&op, {}});
      for (const Value operand : op.getOperands())
        if (VariableOp weight = weightOf.lookup(operand);
            weight && stepOfWeight.try_emplace(weight, steps.size() - 1).second)
          step.weights.push_back(weight);
    }
  }
}

/// True for a name that an exporter has made up, such as "462" or
/// "onnx::Conv_7".
static bool isOnlyNumbered(VariableOp weight) {
  const StringRef name = weight.getSymName();
  const StringRef stem = name.rtrim("0123456789");
  return stem.size() < name.size() &&
         (stem.empty() || stem.starts_with("onnx::") || stem == "val_");
}

LogicalResult
SkippedLayers::refuse(StringRef pattern, ArrayRef<VariableOp> frozen,
                      const DenseSet<Operation *> &unfrozen) const {
  // A pattern that matches numbers has not relied on the names of modules.
  if (llvm::any_of(frozen, isOnlyNumbered))
    return success();
  size_t first = steps.size(), end = 0;
  // These operations use a frozen weight, or lie after or before one that does.
  DenseSet<Operation *> after, before;
  for (VariableOp weight : frozen)
    if (auto found = stepOfWeight.find(weight);
        found != stepOfWeight.end() && weight.getRole() == Role::frozen) {
      first = std::min(first, found->second);
      end = std::max(end, found->second + 1);
      after.insert(steps[found->second].op);
    }
  if (first >= end)
    return success();
  before = after;
  const ArrayRef<Step> range = ArrayRef(steps).slice(first, end - first);
  for (const Step &step : range)
    for (const Value operand : step.op->getOperands())
      if (after.contains(operand.getDefiningOp()))
        after.insert(step.op);
  for (const Step &step : llvm::reverse(range))
    for (Operation *user : step.op->getUsers())
      if (before.contains(user))
        before.insert(step.op);

  SmallVector<StringRef> skipped;
  for (const Step &step : range)
    for (VariableOp weight : step.weights)
      if (weight.getRole() == Role::parameter && after.contains(step.op) &&
          before.contains(step.op) && !unfrozen.contains(weight) &&
          isOnlyNumbered(weight))
        skipped.push_back(weight.getSymName());
  if (skipped.empty())
    return success();
  return emitError(UnknownLoc::get(range.front().op->getContext()))
         << "--freeze '" << pattern << "' does not match " << quoteSome(skipped)
         << ", which would be trained between layers that it freezes; name "
            "them in "
            "further --freeze flags, or in --unfreeze if that is meant";
}
