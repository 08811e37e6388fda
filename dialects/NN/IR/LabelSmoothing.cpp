//===- LabelSmoothing.cpp - Smoothed cross-entropy ------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/LabelSmoothing.h"
#include "dialects/NN/IR/NNOps.h"

using namespace mlir;

Value partita::nn::smoothLosses(OpBuilder &builder, Location loc, Value losses,
                                double smoothing, const ClassScores &scores) {
  RankedTensorType type = tensorType(scores.logits);
  auto number = [&](double value) {
    return scalarConstant(builder, loc, type.getElementType(), value);
  };
  SmallVector<int64_t> shape(type.getRank() - scores.axis, 1);
  shape[0] = type.getDimSize(scores.axis);
  Value terms = builder.create<LogSoftmaxOp>(loc, scores.logits, scores.axis);
  if (scores.weights)
    terms = builder.create<MulOp>(loc, terms,
                                  builder.createOrFold<ReshapeOp>(
                                      loc, type.clone(shape), scores.weights));
  Value uniform = builder.create<ReduceOp>(loc, ReduceKind::sum, terms,
                                           ArrayRef(scores.axis),
                                           1.0 / static_cast<double>(shape[0]));
  uniform = builder.create<MulOp>(loc, uniform, number(-smoothing));
  if (scores.counted)
    uniform = builder.create<SelectOp>(loc, scores.counted, uniform, number(0));
  return builder.create<AddOp>(
      loc, builder.create<MulOp>(loc, losses, number(1 - smoothing)), uniform);
}
