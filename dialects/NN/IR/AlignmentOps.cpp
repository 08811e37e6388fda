//===- AlignmentOps.cpp - CTC and matching --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"

using namespace mlir;
using namespace partita::nn;

/// All tensors of `op` begin with the samples, which are its only loop.
static IterationSpace spaceOfSamples(Operation *op) {
  IterationSpace space;
  int samples = space.addDim("d0", shapeOf(op->getResult(0)).front(),
                             DimKind::parallel, DimRole::batch);
  auto mapOf = [&](Value tensor) {
    TensorMap map(shapeOf(tensor).size(), wholeDim());
    map.front() = direct(samples);
    return map;
  };
  llvm::transform(op->getOperands(), std::back_inserter(space.operands), mapOf);
  space.results.push_back(mapOf(op->getResult(0)));
  return space;
}

template <typename OpT> static LogicalResult verifyLattice(OpT op) {
  // C1
  ArrayRef<int64_t> lattice = shapeOf(op.getAlpha());
  if (lattice.size() == 3 &&
      llvm::equal(shapeOf(op.getSkips()), withoutAxes(lattice, 1)))
    return success();
  return op.emitOpError()
         << "needs [samples, frames, states] and [samples, states], found "
         << op.getAlpha().getType() << " and " << op.getSkips().getType();
}

LogicalResult CtcAlphaOp::verify() { return verifyLattice(*this); }

IterationSpace CtcAlphaOp::getIterationSpace() { return spaceOfSamples(*this); }

LogicalResult CtcAlphaOp::buildVjp(OpBuilder &b, ValueRange dy, ArrayRef<bool>,
                                   SmallVectorImpl<Value> &grads) {
  grads.push_back(b.create<CtcAlphaGradOp>(getLoc(), getType(), getAlpha(),
                                           getSkips(), dy[0]));
  grads.emplace_back();
  return success();
}

LogicalResult CtcAlphaGradOp::verify() { return verifyLattice(*this); }

IterationSpace CtcAlphaGradOp::getIterationSpace() {
  return spaceOfSamples(*this);
}

LogicalResult LinearAssignmentOp::verify() {
  // C1
  ArrayRef<int64_t> cost = shapeOf(getCost());
  if (cost.size() == 3 && cost[1] <= cost[2] &&
      shapeOf(getColumns()) == cost.drop_back())
    return success();
  return emitOpError() << "needs [samples, rows, columns] with no more rows "
                          "than columns, and gives [samples, rows]; found "
                       << getCost().getType() << " and " << getType();
}

IterationSpace LinearAssignmentOp::getIterationSpace() {
  return spaceOfSamples(*this);
}
