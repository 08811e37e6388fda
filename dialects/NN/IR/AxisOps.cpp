//===- AxisOps.cpp - Prefix sums and top-k --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// nn.cumsum and nn.top_k, which need all of one axis and can be sharded along
// every other.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"

using namespace mlir;
using namespace partita::nn;

template <typename OpT> static LogicalResult verifyAxis(OpT op) {
  // C1
  if (op.getAxis() < shapeOf(op.getX()).size())
    return success();
  return op.emitOpError() << "axis " << static_cast<int64_t>(op.getAxis())
                          << " is no dimension of " << op.getX().getType();
}

template <typename OpT> static IterationSpace spaceAlongAxis(OpT op) {
  IterationSpace space = pointwiseSpace(op);
  space.dims[op.getAxis()].kind = DimKind::whole;
  space.operands[0][op.getAxis()] = wholeDim();
  return space;
}

LogicalResult CumSumOp::verify() { return verifyAxis(*this); }

IterationSpace CumSumOp::getIterationSpace() { return spaceAlongAxis(*this); }

LogicalResult CumSumOp::buildVjp(OpBuilder &b, ValueRange dy, ArrayRef<bool>,
                                 SmallVectorImpl<Value> &grads) {
  grads.push_back(
      b.create<CumSumOp>(getLoc(), dy[0], getAxis(), !getReverse()));
  return success();
}

LogicalResult TopKOp::verify() {
  if (failed(verifyAxis(*this)))
    return failure();
  // C2
  ArrayRef<int64_t> x = shapeOf(getX()), y = shapeOf(getIndices());
  auto axis = static_cast<int64_t>(getAxis());
  if (x.size() == y.size() && y[axis] <= x[axis] &&
      withoutAxes(x, axis) == withoutAxes(y, axis))
    return success();
  return emitOpError() << "gives " << getIndices().getType()
                       << ", expected the shape of " << getX().getType()
                       << " with at most " << x[axis]
                       << " elements along the axis";
}

IterationSpace TopKOp::getIterationSpace() { return spaceAlongAxis(*this); }
