//===- WholeBatch.cpp - Counts that precede all micro-batches -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Partition/WholeBatch.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "mlir/IR/IRMapping.h"
#include "passes/Partition/SampleFlow.h"

using namespace mlir;

namespace partita {
namespace {

class WholeBatchCounts {
public:
  explicit WholeBatchCounts(func::FuncOp step)
      : step(step), symbols(step->getParentOp()), builder(step.getBody()),
        // Without a name the copies are no layer, so no plan can refer to them.
        loc(builder.getUnknownLoc()) {}

  void run() {
    for (BlockArgument input : step.getArguments())
      if (nn::batchDimOf(input) == 0 &&
          nn::attrOf<StringAttr>(input, nn::kNameAttr))
        readsInput[input] = true;
    SmallVector<Value> counts;
    for (Operation &op : step.front()) {
      if (!isCheap(&op) || !llvm::all_of(op.getOperands(), [&](Value operand) {
            return readsInput.contains(operand);
          }))
        continue;
      Value result = op.getResult(0);
      bool isOfData = llvm::any_of(op.getOperands(), [&](Value operand) {
        return readsInput.lookup(operand);
      });
      readsInput[result] = isOfData;
      if (isOfData && isa<nn::ReduceOp>(op) && isNumber(result) &&
          !isNumber(op.getOperand(0)) && isNeededBySamples(result))
        counts.push_back(result);
    }
    // A later count may depend on an earlier one, so all are copied first.
    for (Value count : counts)
      copyOf(count);
    for (Value count : counts)
      count.replaceAllUsesWith(copyOf(count));
  }

private:
  static bool isNumber(Value value) {
    return nn::tensorType(value).getNumElements() == 1;
  }

  /// True if every micro-batch can afford `op` on the labels of all samples.
  bool isCheap(Operation *op) const {
    if (auto read = dyn_cast<nn::ReadOp>(op)) {
      nn::Role role =
          symbols.lookup<nn::VariableOp>(read.getVariable()).getRole();
      return nn::isConstant(role) || role == nn::Role::frozen;
    }
    return !isStatistic(op) &&
           isa<nn::PointwiseOpInterface, nn::ConstantOp, nn::IotaOp,
               nn::BroadcastOp, nn::ReshapeOp, nn::TransposeOp, nn::SliceOp,
               nn::PadOp, nn::ConcatOp, nn::GatherOp, nn::ReduceOp>(op);
  }

  /// True if a number does more than to divide the loss and finished gradients.
  static bool isNeededBySamples(Value number) {
    llvm::SetVector<Operation *> users(number.user_begin(), number.user_end());
    for (size_t i = 0; i < users.size(); ++i) {
      Operation *user = users[i];
      if (llvm::all_of(user->getUsers(), nn::isUpdate))
        continue;
      if (!llvm::all_of(user->getResults(), isNumber))
        return true;
      users.insert(user->user_begin(), user->user_end());
    }
    return false;
  }

  /// Returns `value` as it is for the whole batch, at the start of the step.
  Value copyOf(Value value) {
    if (Value known = copies.lookupOrNull(value))
      return known;
    if (auto input = dyn_cast<BlockArgument>(value)) {
      copies.map(value, readWholeBatch(input));
      return copies.lookup(value);
    }
    for (Value operand : value.getDefiningOp()->getOperands())
      copyOf(operand);
    Operation *copy = builder.clone(*value.getDefiningOp(), copies);
    copy->setLoc(loc);
    nn::setPass(copy, nn::Pass::forward);
    return copy->getResult(0);
  }

  Value readWholeBatch(BlockArgument input) {
    auto name = nn::attrOf<StringAttr>(input, nn::kNameAttr);
    RankedTensorType type = nn::tensorType(input);
    auto variable =
        OpBuilder(step.getContext())
            .create<nn::VariableOp>(loc, "whole_batch." + name.str(),
                                    nn::Role::constant, type,
                                    builder.getZeroAttr(type));
    variable->setAttr(nn::kBatchOfAttr, name);
    symbols.insert(variable, step->getBlock()->begin());
    return builder.create<nn::ReadOp>(loc, type, variable.getSymName());
  }

  func::FuncOp step;
  SymbolTable symbols;
  OpBuilder builder;
  Location loc;
  /// Has the values that follow cheaply from inputs and constants.
  DenseMap<Value, bool> readsInput;
  IRMapping copies;
};

} // namespace

void countInWholeBatch(func::FuncOp step) { WholeBatchCounts(step).run(); }

} // namespace partita
