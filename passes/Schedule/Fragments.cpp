//===- Fragments.cpp - Where a function is cut into fragments -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Schedule/Fragments.h"
#include "dialects/NN/IR/Function.h"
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

/// Moves the backward pass behind the forward pass, and marks both.
static void markPasses(func::FuncOp function) {
  Block &block = function.front();
  auto mark = [&](OpBuilder builder, spmd::FragmentKind kind) {
    builder.create<spmd::BeginOp>(function.getLoc(),
                                  builder.getAttr<spmd::FragmentKindAttr>(kind),
                                  /*stage=*/IntegerAttr());
  };
  SmallVector<Operation *> backward;
  for (Operation &op : block.without_terminator())
    if (!nn::isForward(&op))
      backward.push_back(&op);
  mark(OpBuilder::atBlockBegin(&block), spmd::FragmentKind::forward);
  mark(OpBuilder::atBlockTerminator(&block), spmd::FragmentKind::backward);
  for (Operation *op : backward)
    op->moveBefore(block.getTerminator());
}

void partita::separateFragments(func::FuncOp function) {
  if (function.getOps<spmd::BeginOp>().empty())
    markPasses(function);
  llvm::StringSet<> assigned;
  for (auto assign : function.getOps<nn::AssignOp>())
    if (nn::isForward(assign))
      assigned.insert(assign.getVariable());
  // The last micro-batch writes these while earlier ones are still under way.
  for (auto variable :
       function->getParentOfType<ModuleOp>().getOps<nn::VariableOp>())
    if (variable->hasAttr(nn::kWrittenAttr))
      assigned.insert(variable.getSymName());
  auto isOverwritten = [&](Value value) {
    auto read = value.getDefiningOp<nn::ReadOp>();
    return (isa<BlockArgument>(value) && !nn::gradientSubjectOf(value)) ||
           (read && assigned.contains(read.getVariable()));
  };

  // Values of the fragment at hand are copied at its end, for all later ones.
  SmallVector<Value> values(function.getArguments());
  for (Operation &op : llvm::drop_begin(function.front())) {
    if (!isa<spmd::BeginOp>(op)) {
      llvm::append_range(values, op.getResults());
      continue;
    }
    auto isLater = [&](OpOperand &use) {
      return op.isBeforeInBlock(use.getOwner());
    };
    OpBuilder builder(&op);
    for (Value value : std::exchange(values, {}))
      if (isOverwritten(rootOf(value)) &&
          llvm::any_of(value.getUses(), isLater))
        value.replaceUsesWithIf(buildCopy(builder, value), isLater);
  }
}

/// Copies `old` and its views before `assign` for all who read them after it.
static void preserve(Value old, nn::AssignOp assign) {
  auto isLater = [&](OpOperand &use) {
    return assign->isBeforeInBlock(use.getOwner());
  };
  OpBuilder builder(assign);
  if (llvm::any_of(old.getUses(), isLater))
    old.replaceUsesWithIf(buildCopy(builder, old), isLater);
  for (Operation *user : llvm::to_vector(old.getUsers())) {
    if (auto view = dyn_cast<nn::ReshapeOp>(user))
      preserve(view, assign);
    // A reshard reads the rank's own elements only when its messages are there.
    if (isa<spmd::ReshardOp>(user)) {
      builder.setInsertionPoint(user);
      user->replaceUsesOfWith(old, buildCopy(builder, old));
    }
  }
}

void partita::isolateWrites(func::FuncOp function) {
  llvm::StringMap<nn::AssignOp> writes;
  for (auto assign : function.getOps<nn::AssignOp>())
    if (assign.isOfModel())
      writes[assign.getVariable()] = assign;
  for (nn::ReadOp read : llvm::to_vector(function.getOps<nn::ReadOp>())) {
    nn::AssignOp assign = writes.lookup(read.getVariable());
    if (!assign)
      continue;
    if (assign->isBeforeInBlock(read))
      read->moveBefore(assign);
    preserve(read, assign);
  }
}

static int64_t findBackwardBegin(func::FuncOp function) {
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

FragmentMap::FragmentMap(func::FuncOp function) {
  int64_t end = 0;
  for (Operation &op : function.front().without_terminator()) {
    if (auto mark = dyn_cast<spmd::BeginOp>(op)) {
      marks.push_back(mark);
      begins.push_back(end);
    }
    ++end;
  }
  backwardBegin = end;
  for (auto [mark, begin] : llvm::zip_equal(marks, begins))
    if (mark.getKind() != spmd::FragmentKind::forward)
      backwardBegin = std::min(backwardBegin, begin);
  if (!isMarked()) {
    backwardBegin = findBackwardBegin(function);
    begins = {0, backwardBegin};
  }
  begins.push_back(end);
}

size_t FragmentMap::at(int64_t index) const {
  ArrayRef<int64_t> later = ArrayRef(begins).drop_front().drop_back();
  return llvm::upper_bound(later, index) - later.begin();
}

size_t FragmentMap::ofResult(OpOperand &returned) const {
  return nn::compilesToFunction(returned.getOwner())
             ? size_t(nn::passOfUse(returned) != nn::Pass::forward)
             : at(begins.back());
}

size_t FragmentMap::ofRead(Operation *read, int64_t index) const {
  return isMarked() ? at(index) : size_t(!nn::isForward(read));
}
