//===- GroupNormOps.cpp - Group normalization -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/OptionalTensors.h"

using namespace mlir;
using namespace partita::nn;

//===----------------------------------------------------------------------===//
// Verification
//===----------------------------------------------------------------------===//

template <typename OpT>
static LogicalResult verifyGroups(OpT op, ArrayRef<Value> statistics,
                                  ArrayRef<Value> vectors) {
  // C1
  if (shapeOf(op.getX()).size() < 2)
    return op.emitOpError("needs an input of rank 2 or more");
  ArrayRef<int64_t> x = imageType(op, op.getX()).getShape();
  auto size = static_cast<int64_t>(op.getGroupSize());
  if (size < 1 || x[1] % size != 0)
    return op.emitOpError()
           << "cannot cut " << x[1] << " channels into groups of " << size;
  // C3
  if (auto eps = op->template getAttrOfType<FloatAttr>("eps");
      eps && !(eps.getValueAsDouble() >= 0))
    return op.emitOpError("eps must not be negative");
  // C2, C4
  return failure(failed(verifyShapes(op, statistics, x.take_front(2))) ||
                 failed(verifyShapes(op, vectors, x[1])));
}

LogicalResult GroupNormOp::verify() {
  return verifyGroups(*this, {}, {getGamma()});
}

LogicalResult GroupMeanOp::verify() {
  return verifyGroups(*this, {getMean(), getY()}, {});
}

LogicalResult GroupNormSumsOp::verify() {
  if (failed(verifyShapes(*this, {getDy()}, shapeOf(getX()))))
    return failure();
  return verifyGroups(*this, {getMean(), getVariance(), getTilt(), getOffset()},
                      {getGamma(), getDgamma(), getDbeta()});
}

//===----------------------------------------------------------------------===//
// Iteration spaces
//===----------------------------------------------------------------------===//

namespace {

/// The loops over an image. A part of the loop `c` takes whole groups.
struct GroupLoops {
  template <typename OpT>
  GroupLoops(OpT op, DimKind samples, DimKind positions) {
    ArrayRef<int64_t> x = imageType(op, op.getX()).getShape();
    int64_t size = op.getGroupSize();
    DimMap n = direct(space.addDim("n", x[0], samples, DimRole::batch));
    DimMap c = direct(
        space.addDim("c", x[1] / size, DimKind::parallel, DimRole::model));
    c.block = size;
    image = statistic = {n, c};
    vector = {c};
    for (size_t i = 2; i < x.size(); ++i)
      image.push_back(direct(space.addDim("d" + std::to_string(i), x[i],
                                          positions, DimRole::domain)));
    if (op->hasAttr("channels_last"))
      std::rotate(image.begin() + 1, image.begin() + 2, image.end());
  }

  IterationSpace space;
  TensorMap image, statistic, vector;
};

} // namespace

IterationSpace GroupNormOp::getIterationSpace() {
  GroupLoops loops(*this, DimKind::parallel, DimKind::whole);
  loops.space.operands = {loops.image, loops.vector, loops.vector};
  loops.space.results = {loops.image};
  return loops.space;
}

IterationSpace GroupMeanOp::getIterationSpace() {
  GroupLoops loops(*this, DimKind::parallel, DimKind::reduction);
  loops.space.operands = {loops.image};
  addMaps(loops.space.operands, {getMean()}, loops.statistic);
  loops.space.results = {loops.statistic};
  return loops.space;
}

IterationSpace GroupNormSumsOp::getIterationSpace() {
  GroupLoops loops(*this, DimKind::reduction, DimKind::reduction);
  loops.space.operands = {loops.image, loops.image, loops.statistic,
                          loops.statistic, loops.vector};
  loops.space.results = {loops.statistic, loops.statistic, loops.vector,
                         loops.vector};
  return loops.space;
}

//===----------------------------------------------------------------------===//
// Expansion and gradient
//===----------------------------------------------------------------------===//

namespace {

/// What both passes need for each sample and channel. The gradient builds it
/// again, and CSE then merges the two.
struct GroupStatistics {
  GroupStatistics(OpBuilder &builder, GroupNormOp op) : b(builder), op(op) {
    Location loc = op.getLoc();
    ArrayRef<int64_t> x = shapeOf(op.getX());
    int64_t count =
        op.getGroupSize() * ShapedType::getNumElements(x.drop_front(2));
    scale = 1.0 / double(std::max<int64_t>(count, 1));
    RankedTensorType type = op.getType().clone(x.take_front(2));
    mean = b.create<GroupMeanOp>(loc, type, op.getX(), /*mean=*/Value(),
                                 op.getGroupSize(), APFloat(scale));
    variance = b.create<GroupMeanOp>(loc, type, op.getX(), mean,
                                     op.getGroupSize(), APFloat(scale));
    Value eps = scalarConstant(b, loc, type.getElementType(),
                               op.getEps().convertToDouble());
    Value shifted = b.create<AddOp>(loc, variance, eps);
    Value deviation = b.create<SqrtOp>(loc, shifted);
    slope = b.create<DivOp>(loc, op.getGamma(), deviation);
  }

  /// `OpT` of an image and of numbers for its channels.
  template <typename OpT> Value apply(Value image, Value numbers) {
    SmallVector<int64_t> shape(shapeOf(numbers));
    shape.append(shapeOf(image).size() - 2, 1);
    if (ArrayRef(shape) != shapeOf(numbers))
      numbers = b.create<ReshapeOp>(op.getLoc(),
                                    tensorType(numbers).clone(shape), numbers);
    return b.create<OpT>(op.getLoc(), image, numbers);
  }

  OpBuilder &b;
  GroupNormOp op;
  double scale;
  Value mean, variance, slope;
};

} // namespace

Value GroupNormOp::expand(OpBuilder &builder) {
  GroupStatistics s(builder, *this);
  Value centred = s.apply<SubOp>(getX(), s.mean);
  return s.apply<AddOp>(s.apply<MulOp>(centred, s.slope), getBeta());
}

LogicalResult GroupNormOp::buildVjp(OpBuilder &b, ValueRange dy,
                                    ArrayRef<bool> wanted,
                                    SmallVectorImpl<Value> &grads) {
  GroupStatistics s(b, *this);
  Type statistic = s.mean.getType(), vector = getGamma().getType();
  auto sums = b.create<GroupNormSumsOp>(
      getLoc(), statistic, statistic, vector, vector, dy[0], getX(), s.mean,
      s.variance, getGamma(), getGroupSize(), getEps(), APFloat(s.scale));
  Value dx;
  if (wanted[0]) {
    Value own = s.apply<MulOp>(dy[0], s.slope);
    Value shared = s.apply<AddOp>(s.apply<MulOp>(getX(), sums.getTilt()),
                                  sums.getOffset());
    dx = b.create<AddOp>(getLoc(), own, shared);
  }
  grads.append({dx, wanted[1] ? sums.getDgamma() : Value(),
                wanted[2] ? sums.getDbeta() : Value()});
  return success();
}
