//===- RecurrentOps.cpp - LSTM, GRU and RNN -------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/OptionalTensors.h"
#include "mlir/Dialect/Utils/IndexingUtils.h"

using namespace mlir;
using namespace partita::nn;

constexpr int64_t kGruGates = 3, kLstmGates = 4;

/// The numbers that a step saves for each hidden unit.
static int64_t savedPerUnit(int64_t gates) {
  return gates == 1 ? 1 : gates + 1;
}

SmallVector<Type> RecurrentOp::resultTypesFor(RankedTensorType x,
                                              int64_t gates) {
  int64_t b = x.getDimSize(0), t = x.getDimSize(1), h = x.getDimSize(2) / gates;
  SmallVector<Type> types = {x.clone({b, t, h}), x.clone({b, t, h}),
                             x.clone({b, t, savedPerUnit(gates) * h})};
  types.append(gates == kLstmGates ? 2 : 1, x.clone({b, h}));
  return types;
}

//===----------------------------------------------------------------------===//
// Verification
//===----------------------------------------------------------------------===//

/// `cell` is the result that an LSTM must have, and `cellInput` the operand
/// that it may have.
template <typename OpT>
static LogicalResult verifyRecurrence(OpT op, ArrayRef<Value> inputs, Value y,
                                      ArrayRef<Value> hiddens, Value cellInput,
                                      Value cell) {
  int64_t g = op.getGates().size();
  // C1
  if ((g != 1 && g != kGruGates && g != kLstmGates) ||
      llvm::any_of(op.getGates(),
                   [g](int64_t block) { return block < 0 || block >= g; }) ||
      !isPermutationVector(op.getGates()))
    return op.emitOpError("gates must be a permutation of 1, 3 or 4 numbers");
  if (op.getRelu() && g != 1)
    return op.emitOpError("has relu only with one gate");
  // C3
  if (g == kLstmGates ? !cell : cell || cellInput)
    return op.emitOpError("has a cell exactly if it has four gates");
  // C2
  ArrayRef<int64_t> states = shapeOf(op.getPrevious());
  if (states.size() != 3)
    return op.emitOpError("needs hidden states of rank 3");
  int64_t b = states[0], t = states[1], h = states[2];
  return failure(
      failed(verifyShapes(op, {op.getW()}, {g * h, h})) ||
      failed(verifyShapes(op, inputs, {b, t, g * h})) ||
      failed(verifyShapes(op, {y}, states)) ||
      failed(verifyShapes(op, {op.getSaved()}, {b, t, savedPerUnit(g) * h})) ||
      failed(verifyShapes(op, hiddens, {b, h})) ||
      failed(verifyShapes(op, {cellInput, cell}, {b, h})) ||
      failed(verifyShapes(op, {op.getLengths()}, b)));
}

LogicalResult RecurrentOp::verify() {
  return failure(
      failed(verifyRecurrence(*this, {getX()}, getY(),
                              {getHidden(), getLastHidden()}, getCell(),
                              getLastCell())) ||
      failed(verifyShapes(*this, {getBias()}, shapeOf(getW()).front())));
}

LogicalResult RecurrentGradOp::verify() {
  // C4
  if (!getDproduct() == (getGates().size() == kGruGates))
    return emitOpError("has a dproduct exactly if it has three gates");
  return verifyRecurrence(*this, {getDx(), getDproduct()}, getDy(),
                          {getDlastHidden(), getDhidden()}, getDlastCell(),
                          getDcell());
}

//===----------------------------------------------------------------------===//
// Iteration spaces
//===----------------------------------------------------------------------===//

/// Only the samples can be split: each step reads all of the step before it.
/// Their loop has the name that it has in the matmul of the inputs.
template <typename OpT> static IterationSpace samplesOf(OpT op, Value bias) {
  IterationSpace space;
  int samples = space.addDim("b0", shapeOf(op.getPrevious()).front(),
                             DimKind::parallel, DimRole::batch);
  auto mapOf = [&](Value tensor, bool isWeight) {
    TensorMap map(shapeOf(tensor).size(), wholeDim());
    if (!isWeight)
      map.front() = direct(samples);
    return map;
  };
  for (auto [i, operand] : llvm::enumerate(op->getOperands()))
    space.operands.push_back(mapOf(operand, i == 0 || (bias && i == 2)));
  for (Value result : op->getResults())
    space.results.push_back(mapOf(result, /*isWeight=*/false));
  return space;
}

IterationSpace RecurrentOp::getIterationSpace() {
  return samplesOf(*this, getBias());
}

IterationSpace RecurrentGradOp::getIterationSpace() {
  return samplesOf(*this, /*bias=*/Value());
}

//===----------------------------------------------------------------------===//
// Gradient
//===----------------------------------------------------------------------===//

LogicalResult RecurrentOp::buildVjp(OpBuilder &b, ValueRange dy,
                                    ArrayRef<bool> wanted,
                                    SmallVectorImpl<Value> &grads) {
  if (dy[1] || dy[2])
    return emitOpError("has no gradient by what it saves for its gradient");
  Type state = getLastHidden().getType();
  auto grad = b.create<RecurrentGradOp>(
      getLoc(), getX().getType(), state, getLastCell() ? state : Type(),
      getGates().size() == kGruGates ? getX().getType() : Type(), getW(),
      getPrevious(), getSaved(), dy[0], dy[3], getLastCell() ? dy[4] : Value(),
      getLengths(), getGates(), getRelu(), getReverse());
  Value dproduct = grad.getDproduct() ? grad.getDproduct() : grad.getDx();
  grads.push_back(wanted[0]
                      ? b.create<MatmulOp>(
                            getLoc(), dproduct, getPrevious(), /*bias=*/Value(),
                            /*transpose_a=*/true, /*transpose_b=*/false,
                            /*relu=*/false, APFloat(1.0), /*wide=*/false,
                            /*sum_batch=*/true)
                      : Value());
  auto add = [&](Value gradient) {
    grads.push_back(wanted[grads.size()] ? gradient : Value());
  };
  add(grad.getDx());
  if (getBias())
    add(sumToShape(b, getLoc(), dproduct, shapeOf(getBias())));
  if (getHidden())
    add(grad.getDhidden());
  if (getCell())
    add(grad.getDcell());
  if (getLengths())
    add(Value());
  return success();
}
