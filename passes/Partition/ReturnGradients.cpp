//===- ReturnGradients.cpp - A function's weights and gradients -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/ValueLayouts.h"
#include "dialects/NN/IR/Function.h"
#include "mlir/IR/IRMapping.h"
#include "passes/Partition/Passes.h"

using namespace mlir;
using namespace partita;

namespace partita {
#define GEN_PASS_DEF_RETURNGRADIENTS
#include "passes/Partition/Passes.h.inc"
} // namespace partita

namespace {

/// Gives the backward pass its own reads of sharded weights, and its own views
/// and casts of them. The partitioner then gathers them a second time, so that
/// no whole weight is saved between the two calls.
class BackwardReads {
public:
  BackwardReads(func::FuncOp step, const SymbolTable &symbols) {
    for (Operation &op : step.front().without_terminator()) {
      auto read = dyn_cast<nn::ReadOp>(op);
      const bool isWeight =
          read ? isShardedWeight(
                     symbols.lookup<nn::VariableOp>(read.getVariable()))
               : isa<nn::ReshapeOp, nn::TransposeOp, nn::CastOp>(op) &&
                     weights.contains(op.getOperand(0));
      if (isWeight && nn::isForward(&op))
        weights.insert(op.getResult(0));
      else if (!nn::isForward(&op))
        for (OpOperand &use : op.getOpOperands())
          use.set(copyOf(use.get(), &op));
    }
  }

private:
  /// The backward call would find the new value of a weight that the forward
  /// call writes.
  static bool isShardedWeight(nn::VariableOp variable) {
    return variable.getRole() != nn::Role::constant &&
           !variable->hasAttr(nn::kWrittenAttr) &&
           !dist::layoutOf(variable).isReplicated();
  }

  Value copyOf(Value value, Operation *user) {
    if (weights.contains(value) && !copies.contains(value)) {
      Operation *producer = value.getDefiningOp();
      for (const Value operand : producer->getOperands())
        copyOf(operand, user);
      nn::setPass(OpBuilder(user).clone(*producer, copies), nn::Pass::backward);
    }
    return copies.lookupOrDefault(value);
  }

  DenseSet<Value> weights;
  IRMapping copies;
};

struct ReturnGradientsPass
    : partita::impl::ReturnGradientsBase<ReturnGradientsPass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    const std::optional<nn::FunctionForm> form = nn::FunctionForm::of(module);
    auto step = module.lookupSymbol<func::FuncOp>("step");
    if (!form || !step) {
      markAllAnalysesPreserved();
      return;
    }
    if (failed(nn::verifyFunctions(module))) {
      signalPassFailure();
      return;
    }
    const SymbolTable symbols(module);
    for (Operation &op : llvm::make_early_inc_range(step.front())) {
      if (!nn::isUpdate(&op))
        continue;
      auto weight = symbols.lookup<nn::VariableOp>(nn::updatedVariable(&op));
      step.setResultAttr(
          nn::addGradientResult(step, op.getOperand(0), weight.getSymName()),
          dist::kLayoutAttr, dist::layoutOf(weight));
      op.erase();
    }
    if (form->weights == nn::CallerLayout::rows)
      BackwardReads(step, symbols);
    // The partitioner starts to gather a weight ahead of its first user.
    for (nn::ReadOp read :
         llvm::reverse(llvm::to_vector(step.getOps<nn::ReadOp>())))
      read->moveBefore(&step.front(), step.front().begin());
    nn::eraseDeadOperations(step);
  }
};

} // namespace
