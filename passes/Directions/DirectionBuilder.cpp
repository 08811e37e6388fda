//===- DirectionBuilder.cpp - Formulas on sharded tensors -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Directions/DirectionBuilder.h"
#include "dialects/Dist/IR/Pipeline.h"

using namespace mlir;

namespace partita {

DirectionBuilder::DirectionBuilder(func::FuncOp function, dist::GridAttr grid,
                                   SymbolTable &symbols)
    : grid(grid), builder(function.getLoc(), function.front().getTerminator()),
      symbols(symbols) {
  setLayer("gradient norm");
  Value given = builder.create<spmd::StepScalarOp>(
      RankedTensorType::get({}, builder.getF32Type()),
      builder.getStringAttr(spmd::StepScalarOp::kFactor),
      /*schedule=*/IntegerAttr(), /*value=*/FloatAttr());
  isTaken = make<nn::CompareOp>(nn::Predicate::gt, given, number(0));
  // Only a bad gradient may give a bad direction, for which it is then blamed.
  factor = make<nn::SelectOp>(isTaken, given, number(1));
}

void DirectionBuilder::setLayer(const Twine &name) {
  builder.setLoc(NameLoc::get(builder.getStringAttr(name)));
}

dist::LayoutAttr DirectionBuilder::layoutOf(Value x) const {
  dist::LayoutAttr known = layouts.lookup(x);
  return known ? known
               : dist::LayoutAttr::getReplicated(x.getContext(),
                                                 nn::tensorType(x).getRank());
}

std::vector<dist::DimCut> DirectionBuilder::cutsOf(Value x) const {
  return dist::toLayout(grid, layoutOf(x)).dims;
}

Value DirectionBuilder::shard(Operation *op,
                              std::optional<ArrayRef<dist::DimCut>> cuts) {
  nn::IterationSpace space = cast<nn::PartitionableOp>(op).getIterationSpace();
  SmallVector<dist::LayoutAttr> have;
  std::vector<std::vector<dist::DimCut>> held(op->getNumOperands());
  SmallVector<dist::PlacedOperand> placed;
  for (auto [i, x] : llvm::enumerate(op->getOperands())) {
    have.push_back(layoutOf(x));
    held[i] = cutsOf(x);
    placed.push_back({unsigned(i), held[i], nn::shapeOf(x),
                      double(nn::byteSize(nn::tensorType(x)))});
  }
  dist::SplitAttr split = dist::makeSplit(
      op->getContext(), grid, space,
      cuts ? dist::splitProducing(space, *cuts)
           : dist::splitFollowing(dist::toGrid(grid), space, placed));
  if (split)
    op->setAttr(dist::kSplitAttr, split);
  layouts[op->getResult(0)] = dist::withoutPartial(
      dist::deriveLayouts(op, space, grid, split, have).results[0]);
  return op->getResult(0);
}

Value DirectionBuilder::number(double value) {
  return nn::scalarConstant(builder, builder.getLoc(), builder.getF32Type(),
                            value);
}

Value DirectionBuilder::convert(Value x, Type element) {
  RankedTensorType type = nn::tensorType(x).clone(element);
  return type == x.getType() ? x : make<nn::CastOp>(type, x);
}

Value DirectionBuilder::mean(Value x, int64_t begin, int64_t end) {
  SmallVector<int64_t> shape(nn::shapeOf(x)), axes;
  double count = 1;
  for (int64_t axis = begin; axis < end; ++axis) {
    axes.push_back(axis);
    count *= double(std::exchange(shape[axis], 1));
  }
  if (count == 1)
    return x;
  return reshape(make<nn::ReduceOp>(nn::ReduceKind::sum, x, axes, 1 / count),
                 shape);
}

Value DirectionBuilder::reshape(Value x, ArrayRef<int64_t> shape,
                                std::optional<ArrayRef<dist::DimCut>> cuts) {
  if (shape == nn::shapeOf(x) && (!cuts || cuts->equals(cutsOf(x))))
    return x;
  return shard(builder.create<nn::ReshapeOp>(nn::tensorType(x).clone(shape), x),
               cuts);
}

Value DirectionBuilder::load(const Directed &directed, bool isGradient) {
  nn::VariableOp parameter = directed.parameter;
  Value part = builder.create<spmd::LoadShardOp>(
      parameter.getTensorType(), isGradient, parameter.getSymName(),
      directed.layout);
  layouts[part] = directed.layout;
  return widen(part);
}

Value DirectionBuilder::gradientOf(const Directed &directed) {
  return mul(load(directed, /*isGradient=*/true), factor);
}

Value DirectionBuilder::valueOf(const Directed &directed) {
  return load(directed, /*isGradient=*/false);
}

Value DirectionBuilder::scalarOf(const Directed &directed, StringRef kind,
                                 double value) {
  return builder.create<spmd::StepScalarOp>(
      factor.getType(), kind, int64_t(directed[nn::kSchedule.name]),
      builder.getF64FloatAttr(value));
}

Value DirectionBuilder::readState(const Directed &directed, StringRef name,
                                  Value like, ArrayRef<int64_t> savedShape) {
  nn::VariableOp parameter = directed.parameter;
  std::string symbol = (parameter.getSymName() + "." + name).str();
  // The model may use the name already, and the stages of a tied weight share
  // it.
  while (symbols.lookup(symbol) &&
         !symbols.lookup(symbol)->hasAttr(kDirectionStateAttr))
    symbol += "_";
  if (!symbols.lookup(symbol)) {
    auto state =
        OpBuilder(parameter->getNextNode())
            .create<nn::VariableOp>(parameter.getLoc(), symbol,
                                    nn::Role::optimizer, nn::tensorType(like),
                                    builder.getZeroAttr(like.getType()));
    symbols.insert(state);
    state->setAttr(kDirectionStateAttr, builder.getUnitAttr());
    state->setAttr(dist::kLayoutAttr, layoutOf(like));
    if (savedShape != nn::shapeOf(like))
      state->setAttr(nn::kSavedShapeAttr,
                     builder.getDenseI64ArrayAttr(savedShape));
    if (Attribute holders = parameter->getAttr(dist::kHeldByAttr))
      state->setAttr(dist::kHeldByAttr, holders);
  }
  Value old = builder.create<nn::ReadOp>(like.getType(), symbol);
  layouts.try_emplace(old, layoutOf(like));
  return old;
}

void DirectionBuilder::writeState(Value old, Value next) {
  builder.create<nn::AssignOp>(
      old.getDefiningOp<nn::ReadOp>().getVariableAttr(),
      make<nn::SelectOp>(isTaken, next, old));
}

void DirectionBuilder::storeDirection(const Directed &directed,
                                      Value direction) {
  nn::VariableOp parameter = directed.parameter;
  builder.create<spmd::StoreDirectionOp>(
      parameter.getSymName(),
      convert(direction, parameter.getTensorType().getElementType()),
      directed.layout);
}

} // namespace partita
