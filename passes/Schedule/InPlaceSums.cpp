//===- InPlaceSums.cpp - Gradients accumulated by their kernels -----------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/InPlaceSums.h"
#include "mlir/Dialect/Arith/IR/Arith.h"
#include "llvm/ADT/TypeSwitch.h"

using namespace mlir;
using namespace partita;

/// Whether the kernel of `result` can add it to what its buffer holds.
static bool canBeAdded(OpResult result) {
  return llvm::TypeSwitch<Operation *, bool>(result.getOwner())
      .Case([](nn::MatmulOp op) { return !op.getBias() && !op.getRelu(); })
      .Case([](nn::ReduceOp op) { return op.getKind() == nn::ReduceKind::sum; })
      .Case<nn::ScatterAddOp, nn::RoutedMatmulGradOp>([](auto) { return true; })
      .Case([&](nn::LinearCrossEntropyOp op) {
        return result == op.getDw() || result == op.getDbias();
      })
      .Case([&](nn::LayerNormGradOp op) {
        return result == op.getDgamma() || result == op.getDbeta() ||
               result == op.getDbias();
      })
      .Default(false);
}

/// Whether `op` is a loop that adds up its inputs, each of them once.
static bool isAddition(Operation *op) {
  auto loop = dyn_cast<nn::FusedOp>(op);
  if (!loop || loop->getNumResults() != 1 || loop.getInputs().empty())
    return false;
  Block &body = loop.getBody().front();
  auto isUsedOnce = [](Value value) { return value.hasOneUse(); };
  return llvm::all_equal(op->getOperandTypes()) &&
         op->getOperand(0).getType() == op->getResult(0).getType() &&
         llvm::all_of(body.getArguments(), isUsedOnce) &&
         llvm::all_of(body.without_terminator(), [](Operation &scalar) {
           return isa<arith::AddFOp>(scalar) && scalar.hasOneUse();
         });
}

std::optional<InPlaceSum> partita::matchInPlaceSum(nn::AccumulateOp sum) {
  if (!nn::tensorType(sum).getElementType().isF32())
    return std::nullopt;
  InPlaceSum found;
  // Two outputs of one launch cannot lie in the same place.
  llvm::SmallPtrSet<Operation *, 4> producers;
  for (SmallVector<Value> open = {sum.getX()}; !open.empty();) {
    auto result = dyn_cast<OpResult>(open.pop_back_val());
    if (!result || !result.hasOneUse())
      return std::nullopt;
    Operation *op = result.getOwner();
    if (isa<nn::ReshapeOp>(op)) {
      open.push_back(op->getOperand(0));
    } else if (isAddition(op)) {
      found.additions.push_back(op);
      llvm::append_range(open, op->getOperands());
    } else if (canBeAdded(result) && producers.insert(op).second) {
      found.terms.push_back(result);
    } else {
      return std::nullopt;
    }
  }
  llvm::sort(found.terms, [](OpResult a, OpResult b) {
    return a.getOwner()->isBeforeInBlock(b.getOwner());
  });
  return found;
}

void InPlaceSums::add(nn::AccumulateOp sum) {
  std::optional<InPlaceSum> found = matchInPlaceSum(sum);
  if (!found)
    return;
  absorbed.insert(sum);
  for (Operation *addition : found->additions) {
    absorbed.insert(addition);
    accumulators[addition->getResult(0)] = sum.getId();
  }
  for (auto [index, term] : llvm::enumerate(found->terms)) {
    accumulators[term] = sum.getId();
    terms[term] = {term.getResultNumber(), int64_t(index),
                   int64_t(found->terms.size())};
  }
}

std::optional<int64_t> InPlaceSums::accumulatorOf(Value value) const {
  auto found = accumulators.find(value);
  return found == accumulators.end() ? std::nullopt
                                     : std::optional(found->second);
}

SmallVector<nn::SumTerm> InPlaceSums::termsOf(Operation *op) const {
  SmallVector<nn::SumTerm> own;
  for (Value result : op->getResults())
    if (auto found = terms.find(result); found != terms.end())
      own.push_back(found->second);
  return own;
}
