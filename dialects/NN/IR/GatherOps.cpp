//===- GatherOps.cpp - Look-ups by data and their gradients ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Everything about nn.gather, nn.scatter_add and nn.scatter_reduce: result
// types, rules, gradients and iteration spaces, which they share.
//
//===----------------------------------------------------------------------===//

#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Recomputed.h"

using namespace mlir;
using namespace partita::nn;

namespace {

bool isAxisOf(int64_t axis, ArrayRef<int64_t> shape) {
  return axis >= 0 && axis < static_cast<int64_t>(shape.size());
}

template <typename OpT> size_t batchDimsOf(OpT op) {
  return op.getBatchDims().value_or(0);
}

bool sharesBatch(ArrayRef<int64_t> table, ArrayRef<int64_t> indices,
                 int64_t axis, size_t batchDims) {
  return batchDims <= static_cast<size_t>(axis) &&
         table.take_front(batchDims) == indices.take_front(batchDims);
}

constexpr StringLiteral kBatchComplaint =
    "batch_dims must count dimensions before the axis that the table and the "
    "indices share";

/// Shape of the rows of `table` along `axis` at `indices`.
SmallVector<int64_t> gatheredShape(ArrayRef<int64_t> table,
                                   ArrayRef<int64_t> indices, int64_t axis,
                                   size_t batchDims) {
  SmallVector<int64_t> shape(table.take_front(axis));
  llvm::append_range(shape, indices.drop_front(batchDims));
  llvm::append_range(shape, table.drop_front(axis + 1));
  return shape;
}

/// C1 and C2 of all three operations; `table` is the table or its gradient.
template <typename OpT> LogicalResult verifyRows(OpT op, Value table) {
  auto axis = static_cast<int64_t>(op.getAxis());
  auto start = static_cast<int64_t>(op.getStart());
  auto limit = static_cast<int64_t>(op.getLimit());
  // C1
  if (!isAxisOf(axis, shapeOf(table)))
    return op.emitOpError()
           << "axis " << axis << " is no dimension of " << table.getType();
  if (!sharesBatch(shapeOf(table), shapeOf(op.getIndices()), axis,
                   batchDimsOf(op)))
    return op.emitOpError() << kBatchComplaint;
  // C2
  int64_t rows = shapeOf(table)[axis];
  if (start < 0 || rows > limit || start > limit - rows)
    return op.emitOpError()
           << "holds " << rows << " rows from row " << start
           << " on, expected rows inside the limit of " << limit;
  return success();
}

/// The loops over the indices' dimensions, the rows and the table's other
/// dimensions, and the maps of the three tensors.
struct RowMaps {
  IterationSpace space;
  TensorMap table, indices, rows;
};

RowMaps rowMaps(ArrayRef<int64_t> table, ArrayRef<int64_t> indices,
                int64_t axis, size_t batchDims, bool addsUp) {
  RowMaps maps;
  DimKind indexKind = addsUp ? DimKind::reduction : DimKind::parallel;
  for (auto [i, size] : llvm::enumerate(indices))
    maps.indices.push_back(
        direct(maps.space.addDim("i" + std::to_string(i), size,
                                 i < batchDims ? DimKind::parallel : indexKind,
                                 i == 0 ? DimRole::batch : DimRole::domain)));
  // A part of the rows gives zeros for all others: the parts' results add up.
  int v = maps.space.addDim("v", table[axis],
                            addsUp ? DimKind::parallel : DimKind::reduction,
                            DimRole::model);
  int64_t others = 0;
  for (auto [i, size] : llvm::enumerate(table)) {
    if (i < batchDims) {
      maps.table.push_back(maps.indices[i]);
      maps.rows.push_back(maps.indices[i]);
      continue;
    }
    if (static_cast<int64_t>(i) == axis) {
      maps.table.push_back(direct(v));
      llvm::append_range(maps.rows, llvm::drop_begin(maps.indices, batchDims));
      continue;
    }
    int c = maps.space.addDim("c" + std::to_string(others++), size,
                              DimKind::parallel, DimRole::model);
    maps.table.push_back(direct(c));
    maps.rows.push_back(direct(c));
  }
  return maps;
}

/// All constraints of the two scatters.
template <typename OpT> LogicalResult verifyScatter(OpT op, StringRef what) {
  if (failed(verifyRows(op, op.getResult())))
    return failure();
  auto table = tensorType(op.getResult());
  // C3
  auto expected = RankedTensorType::get(
      gatheredShape(table.getShape(), shapeOf(op.getIndices()), op.getAxis(),
                    batchDimsOf(op)),
      table.getElementType());
  if (op.getOperand(0).getType() == expected)
    return success();
  return op.emitOpError() << what << " of type " << op.getOperand(0).getType()
                          << ", expected " << expected
                          << ", what gathering from the result gives";
}

template <typename OpT> IterationSpace scatterSpace(OpT op) {
  RowMaps maps = rowMaps(shapeOf(op.getResult()), shapeOf(op.getIndices()),
                         op.getAxis(), batchDimsOf(op), /*addsUp=*/true);
  maps.space.operands = {maps.rows, maps.indices};
  maps.space.results = {maps.table};
  return maps.space;
}

/// The rows of `table` to which the scatter `op` sends its operand.
template <typename OpT> Value gatherBack(OpBuilder &b, OpT op, Value table) {
  return b.create<GatherOp>(op.getLoc(), op.getOperand(0).getType(), table,
                            op.getIndices(), op.getAxisAttr(),
                            op.getLimitAttr(), op.getStartAttr(),
                            op.getLayoutAttr(), op.getBatchDimsAttr());
}

/// The derivative of the row that each update goes to by that update.
Value slopeOf(OpBuilder &b, ScatterReduceOp op) {
  Location loc = op.getLoc();
  Value updates = op.getUpdates();
  auto overRow = [&](ReduceKind kind, Value x) {
    auto copy = cast<ScatterReduceOp>(b.clone(*op));
    copy.setKind(kind);
    copy.getUpdatesMutable().assign(x);
    return gatherBack(b, op, copy);
  };
  auto equals = [&](Value x, Value y) -> Value {
    return b.create<CastOp>(loc, updates.getType(),
                            b.create<CompareOp>(loc, Predicate::eq, x, y));
  };
  if (op.getKind() != ReduceKind::prod) {
    Value wins = equals(updates, gatherBack(b, op, computeAgain(b, op)));
    return b.create<DivOp>(loc, wins, overRow(ReduceKind::sum, wins));
  }
  // The product of the other factors, without dividing by zero.
  Value isZero =
      equals(updates,
             scalarConstant(b, loc, tensorType(updates).getElementType(), 0.0));
  Value factor = b.create<AddOp>(loc, updates, isZero);
  Value others =
      b.create<DivOp>(loc, overRow(ReduceKind::prod, factor), factor);
  return b.create<MulOp>(loc, others,
                         equals(overRow(ReduceKind::sum, isZero), isZero));
}

} // namespace

//===----------------------------------------------------------------------===//
// Gather
//===----------------------------------------------------------------------===//

void GatherOp::build(OpBuilder &builder, OperationState &state, Value table,
                     Value indices, int64_t axis, int64_t batchDims) {
  build(builder, state, table, indices, builder.getI64IntegerAttr(axis),
        builder.getI64IntegerAttr(shapeOf(table)[axis]),
        builder.getI64IntegerAttr(0), Attribute(),
        batchDims ? builder.getI64IntegerAttr(batchDims) : IntegerAttr());
}

LogicalResult GatherOp::inferReturnTypes(MLIRContext *,
                                         std::optional<Location> loc,
                                         Adaptor adaptor,
                                         SmallVectorImpl<Type> &types) {
  if (!adaptor.getAxisAttr()) {
    if (loc)
      mlir::emitError(*loc) << "'nn.gather' needs an axis";
    return failure();
  }
  auto table = tensorType(adaptor.getTable());
  int64_t axis = adaptor.getAxis();
  // C1, which the result's type depends on.
  if (!isAxisOf(axis, table.getShape())) {
    if (loc)
      mlir::emitError(*loc)
          << "'nn.gather' axis " << axis << " is no dimension of " << table;
    return failure();
  }
  if (!sharesBatch(table.getShape(), shapeOf(adaptor.getIndices()), axis,
                   batchDimsOf(adaptor)))
    return emitOptionalError(loc, "'nn.gather' ", kBatchComplaint);
  types.push_back(RankedTensorType::get(
      gatheredShape(table.getShape(), shapeOf(adaptor.getIndices()), axis,
                    batchDimsOf(adaptor)),
      table.getElementType()));
  return success();
}

Value GatherOp::getPlacedValue() { return getTable(); }

LogicalResult GatherOp::verify() { return verifyRows(*this, getTable()); }

LogicalResult GatherOp::buildVjp(OpBuilder &b, ValueRange dy,
                                 ArrayRef<bool> wanted,
                                 SmallVectorImpl<Value> &grads) {
  grads.append(2, Value());
  if (wanted[0])
    grads[0] = b.create<ScatterAddOp>(
        getLoc(), getTable().getType(), dy[0], getIndices(), getAxisAttr(),
        getLimitAttr(), getStartAttr(), getLayoutAttr(), getBatchDimsAttr());
  return success();
}

IterationSpace GatherOp::getIterationSpace() {
  RowMaps maps = rowMaps(shapeOf(getTable()), shapeOf(getIndices()), getAxis(),
                         batchDimsOf(*this), /*addsUp=*/false);
  maps.space.operands = {maps.table, maps.indices};
  maps.space.results = {maps.rows};
  return maps.space;
}

//===----------------------------------------------------------------------===//
// Scatter-add
//===----------------------------------------------------------------------===//

Value ScatterAddOp::getPlacedValue() { return getDtable(); }

LogicalResult ScatterAddOp::verify() {
  return verifyScatter(*this, "adds up dy");
}

LogicalResult ScatterAddOp::buildVjp(OpBuilder &b, ValueRange grad,
                                     ArrayRef<bool> wanted,
                                     SmallVectorImpl<Value> &grads) {
  grads.append(2, Value());
  if (wanted[0])
    grads[0] = gatherBack(b, *this, grad[0]);
  return success();
}

IterationSpace ScatterAddOp::getIterationSpace() { return scatterSpace(*this); }

//===----------------------------------------------------------------------===//
// Scatter-reduce
//===----------------------------------------------------------------------===//

Value ScatterReduceOp::getPlacedValue() { return getY(); }

LogicalResult ScatterReduceOp::verify() {
  return verifyScatter(*this, "reduces updates");
}

LogicalResult ScatterReduceOp::buildVjp(OpBuilder &b, ValueRange dy,
                                        ArrayRef<bool> wanted,
                                        SmallVectorImpl<Value> &grads) {
  grads.append(2, Value());
  if (!wanted[0])
    return success();
  grads[0] = gatherBack(b, *this, dy[0]);
  if (getKind() != ReduceKind::sum)
    grads[0] = b.create<MulOp>(getLoc(), grads[0], slopeOf(b, *this));
  return success();
}

IterationSpace ScatterReduceOp::getIterationSpace() {

  IterationSpace space = scatterSpace(*this);
  for (IterationDim &dim : space.dims)
    if (dim.kind == DimKind::reduction)
      dim.combiner = partita::dist::combineNamed(stringifyEnum(getKind()));
  return space;
}
