//===- Fragments.cpp - Where a function is cut into fragments -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Fragments.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "passes/Schedule/Overlap.h"
#include "llvm/ADT/StringSet.h"

using namespace mlir;
using namespace partita;

void partita::propagatePasses(func::FuncOp function) {
  for (Operation &op : function.front().without_terminator())
    if (nn::isForward(&op) && llvm::any_of(op.getOperands(), [](Value operand) {
          return nn::passOf(operand) != nn::Pass::forward;
        }))
      nn::setPass(&op, nn::Pass::backward);
}

static Value buildCopy(OpBuilder &builder, Value value) {
  Location loc = value.getLoc();
  auto copy = builder.create<nn::FusedOp>(loc, TypeRange(value.getType()),
                                          ValueRange(value));
  OpBuilder::InsertionGuard guard(builder);
  Block *body = builder.createBlock(
      &copy.getBody(), {}, nn::tensorType(value).getElementType(), {loc});
  builder.create<nn::YieldOp>(loc, body->getArguments());
  return copy.getResult(0);
}

void partita::separatePasses(func::FuncOp function) {
  Block &block = function.front();
  SmallVector<Operation *> backward;
  for (Operation &op : block.without_terminator())
    if (!nn::isForward(&op))
      backward.push_back(&op);
  if (backward.empty())
    return;
  for (Operation *op : backward)
    op->moveBefore(block.getTerminator());

  llvm::StringSet<> assigned;
  for (auto assign : function.getOps<nn::AssignOp>())
    if (nn::isForward(assign))
      assigned.insert(assign.getVariable());
  auto isOverwritten = [&](Value value) {
    auto read = value.getDefiningOp<nn::ReadOp>();
    return isa<BlockArgument>(value) ||
           (read && assigned.contains(read.getVariable()));
  };
  OpBuilder builder(backward.front());
  llvm::DenseMap<Value, Value> copies;
  for (Operation *op : backward)
    for (OpOperand &use : op->getOpOperands())
      if (nn::passOf(use.get()) == nn::Pass::forward &&
          isOverwritten(rootOf(use.get()))) {
        Value &copy = copies[use.get()];
        if (!copy)
          copy = buildCopy(builder, use.get());
        use.set(copy);
      }
}

int64_t partita::findBackwardBegin(func::FuncOp function) {
  // These may stand anywhere: reads are no work, and what only the next value
  // of a variable needs is computed late.
  llvm::DenseSet<Operation *> floating;
  for (Operation &op : llvm::reverse(function.front()))
    if (isa<nn::ReadOp, nn::AssignOp>(op) ||
        (!op.use_empty() && llvm::all_of(op.getUsers(), [&](Operation *user) {
          return floating.contains(user);
        })))
      floating.insert(&op);
  int64_t surplus = 0, best = 0, begin = 0;
  for (auto [i, op] : llvm::enumerate(function.front().without_terminator())) {
    if (!floating.contains(&op))
      surplus += nn::isForward(&op) ? 1 : -1;
    if (surplus > best || (begin == int64_t(i) && nn::isForward(&op))) {
      best = surplus;
      begin = int64_t(i) + 1;
    }
  }
  return begin;
}
