//===- RowRegion.cpp - Operations that run in chunks of rows --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Fuse/RowRegion.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/SPMD/IR/HostResults.h"
#include "mlir/IR/IRMapping.h"
#include "passes/Fuse/Neighbours.h"
#include "passes/Simplify/Rewrites.h"
#include "llvm/ADT/MapVector.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

//===----------------------------------------------------------------------===//
// Row-wise operations
//===----------------------------------------------------------------------===//

/// Returns how many leading dimensions of `value` make `rows` rows, or 0.
static int64_t rowDims(Value value, int64_t rows) {
  int64_t product = 1;
  for (auto [dim, size] : llvm::enumerate(shapeOf(value)))
    if ((product *= size) == rows)
      return int64_t(dim) + 1;
  return 0;
}

/// Returns the shape of `size` rows of `value`, with one dimension for them.
static SmallVector<int64_t> chunkShape(Value value, int64_t rows,
                                       int64_t size) {
  SmallVector<int64_t> shape = {size};
  llvm::append_range(shape, shapeOf(value).drop_front(rowDims(value, rows)));
  return shape;
}

/// Returns the dimensions of an operand of a loop that broadcasting aligns with
/// the rows of the result.
static ArrayRef<int64_t> alignedWithRows(OpOperand &operand, int64_t rows) {
  Value result = operand.getOwner()->getResult(0);
  ArrayRef<int64_t> shape = shapeOf(operand.get());
  size_t inner = shapeOf(result).size() - rowDims(result, rows);
  return shape.drop_back(std::min(inner, shape.size()));
}

/// True if all rows of a row-wise operation read the whole of this operand.
static bool isShared(OpOperand &operand, int64_t rows) {
  Operation *op = operand.getOwner();
  if (isa<FusedOp>(op))
    return ShapedType::getNumElements(alignedWithRows(operand, rows)) == 1;
  if (auto matmul = dyn_cast<MatmulOp>(op);
      matmul && operand.getOperandNumber() == 2)
    return !matmul.getAddend();
  return isa<MatmulOp, ConvOp>(op) && operand.getOperandNumber() > 0;
}

/// True if the rank computes only a term of the result. The certificate learns
/// that from the split, which does not fit the shapes of a chunk.
static bool hasPartialResult(Operation *op) {
  auto split = op->getAttrOfType<dist::SplitAttr>(spmd::kSplitAttr);
  dist::GridAttr grid = dist::gridOf(op);
  return split && grid &&
         llvm::any_of(cast<PartitionableOp>(op).getIterationSpace().dims,
                      [&](const IterationDim &dim) {
                        return dim.kind == DimKind::reduction &&
                               !dist::cutOf(grid, split, dim.name).axes.empty();
                      });
}

/// True if `op` treats its leading `dims` dimensions as independent rows.
static bool keepsRowsApart(Operation *op, int64_t dims, int64_t rows) {
  if (isa<ReshapeOp>(op))
    return true;
  if (isa<FusedOp>(op))
    return llvm::all_of(op->getOpOperands(), [&](OpOperand &operand) {
      return isShared(operand, rows) ||
             ShapedType::getNumElements(alignedWithRows(operand, rows)) == rows;
    });
  if (op->getNumOperands() == 0 || rowDims(op->getOperand(0), rows) != dims)
    return false;
  if (auto matmul = dyn_cast<MatmulOp>(op))
    return !matmul.getTransposeA() && !matmul.getSumBatch() &&
           shapeOf(matmul.getB()).size() == 2 &&
           dims + 1 == tensorType(matmul.getA()).getRank();
  if (auto reduce = dyn_cast<ReduceOp>(op))
    return llvm::all_of(reduce.getAxes(),
                        [&](int64_t axis) { return axis >= dims; });
  if (isa<CrossEntropyOp, CorrectOp, LabelRankOp, SoftmaxOp, LogSoftmaxOp>(op))
    return op->getAttrOfType<IntegerAttr>("axis").getInt() >= dims;
  return isa<ConvOp, MaxPoolOp, AvgPoolOp>(op) && dims == 1;
}

static bool isRowWise(Operation *op, int64_t rows) {
  if (!isa_and_nonnull<PartitionableOp>(op) || op->getNumResults() == 0 ||
      op->hasAttr(spmd::kStandsForAttr))
    return false;
  int64_t dims = rowDims(op->getResult(0), rows);
  return dims > 0 && keepsRowsApart(op, dims, rows) &&
         llvm::all_of(op->getOpOperands(),
                      [&](OpOperand &operand) {
                        return isShared(operand, rows) ||
                               rowDims(operand.get(), rows) > 0;
                      }) &&
         !hasPartialResult(op);
}

static bool isReadByRows(OpOperand &use, int64_t rows) {
  return isRowWise(use.getOwner(), rows) && !isShared(use, rows);
}

/// True if `use` is the place where its value is copied to the host.
static bool leavesForHost(OpOperand &use) {
  Operation *user = use.getOwner();
  return isa<ReshapeOp>(user) && user->hasOneUse() &&
         spmd::isHostResult(*user->user_begin()) &&
         user->user_begin()->getNumOperands() == 1;
}

//===----------------------------------------------------------------------===//
// Finding a region
//===----------------------------------------------------------------------===//

std::optional<RowRegion> RowRegion::around(Value seed, int64_t rows) {
  RowRegion region(rows);
  if (rows < 2 || !isRowWise(seed.getDefiningOp(), rows) ||
      !region.grow(seed) || !region.close() || !region.hasKernelsAtBorder())
    return std::nullopt;
  return region;
}

/// Adds the producers and consumers of large tensors. Fails if one of the
/// tensors is needed as a whole, since chunks would then save nothing.
bool RowRegion::grow(Value seed) {
  auto addIfLarge = [&](Value value) {
    if (2 * tensorType(value).getNumElements() >
            tensorType(seed).getNumElements() &&
        isRowWise(value.getDefiningOp(), rows))
      large.insert(value);
  };
  auto add = [&](Operation *op) {
    if (!ops.insert(op))
      return;
    llvm::for_each(op->getResults(), addIfLarge);
    for (OpOperand &operand : op->getOpOperands())
      if (!isShared(operand, rows))
        addIfLarge(operand.get());
  };
  large.insert(seed);
  for (size_t i = 0; i < large.size(); ++i) {
    Value value = large[i];
    add(value.getDefiningOp());
    for (OpOperand &use : value.getUses()) {
      if (leavesForHost(use))
        continue;
      if (!isReadByRows(use, rows))
        return false;
      add(use.getOwner());
    }
  }
  return true;
}

/// The chunks take the place of the last operation, so whatever reads a result
/// of the region before that has to join it.
bool RowRegion::close() {
  auto [first, last] = std::minmax_element(
      ops.begin(), ops.end(), std::mem_fn(&Operation::isBeforeInBlock));
  llvm::SetVector<Operation *> ordered;
  for (Operation &op : llvm::make_range((*first)->getIterator(),
                                        std::next((*last)->getIterator()))) {
    // Other micro-batches may run between the fragments of a pipeline.
    if (isa<spmd::BeginOp>(op))
      return false;
    bool joins = ops.contains(&op);
    for (OpOperand &use : op.getOpOperands()) {
      if (!ordered.contains(use.get().getDefiningOp()))
        continue;
      if (leavesForHost(use) || !isReadByRows(use, rows))
        return false;
      joins = true;
    }
    if (joins)
      ordered.insert(&op);
  }
  ops = std::move(ordered);
  return true;
}

bool RowRegion::isUsedOutside(Value value) const {
  return llvm::any_of(value.getUsers(),
                      [&](Operation *user) { return !ops.contains(user); });
}

/// True if nn.slice and nn.concat take the elements that enter and leave.
bool RowRegion::hasKernelsAtBorder() const {
  auto hasWords = [](Value value) {
    Type element = tensorType(value).getElementType();
    return element.isF32() || element.isInteger(32) || element.isInteger(64);
  };
  for (Operation *op : ops) {
    for (OpOperand &operand : op->getOpOperands())
      if (Value value = operand.get(); !ops.contains(value.getDefiningOp()) &&
                                       !isShared(operand, rows) &&
                                       !hasWords(value) && !hasHalves(value))
        return false;
    for (OpOperand &use : op->getUses())
      if (!ops.contains(use.getOwner()) && !leavesForHost(use) &&
          !hasWords(use.get()))
        return false;
  }
  return true;
}

int64_t RowRegion::getBytes() const {
  int64_t bytes = 0;
  for (Value value : large)
    if (!value.getDefiningOp<ReshapeOp>())
      bytes += byteSize(tensorType(value));
  return bytes;
}

//===----------------------------------------------------------------------===//
// Splitting it
//===----------------------------------------------------------------------===//

/// Clones `op` for the rows from `begin` on. `chunks` maps tensors to those
/// rows of them.
Operation *RowRegion::cloneForChunk(OpBuilder &builder, Operation *op,
                                    int64_t begin, int64_t size,
                                    IRMapping &chunks) const {
  Location loc = op->getLoc();
  SmallVector<Value> operands;
  for (OpOperand &operand : op->getOpOperands()) {
    Value value = operand.get();
    if (isShared(operand, rows)) {
      size_t ones =
          isa<FusedOp>(op) ? alignedWithRows(operand, rows).size() : 0;
      operands.push_back(simplify::reshaped(builder, loc, value,
                                            shapeOf(value).drop_front(ones)));
      continue;
    }
    if (!chunks.contains(value)) {
      SmallVector<int64_t> sizes = chunkShape(value, rows, size);
      SmallVector<int64_t> starts(sizes.size(), 0), steps(sizes.size(), 1);
      starts.front() = begin;
      Value all = simplify::reshaped(builder, loc, value,
                                     chunkShape(value, rows, rows));
      chunks.map(
          value,
          builder.create<SliceOp>(loc, all, starts, sizes, steps).getY());
    }
    operands.push_back(chunks.lookup(value));
  }
  Operation *copy = builder.clone(*op);
  copy->setOperands(operands);
  copy->removeAttr(spmd::kSplitAttr);
  copy->removeAttr(spmd::kWholeAttr);
  for (auto [whole, chunk] : llvm::zip(op->getResults(), copy->getResults())) {
    chunk.setType(tensorType(whole).clone(chunkShape(whole, rows, size)));
    chunks.map(whole, chunk);
  }
  int64_t merged = rowDims(op->getResult(0), rows) - 1;
  if (auto axis = op->getAttrOfType<IntegerAttr>("axis"))
    copy->setAttr("axis", builder.getI64IntegerAttr(axis.getInt() - merged));
  if (auto reduce = dyn_cast<ReduceOp>(copy))
    reduce.setAxes(llvm::map_to_vector(
        reduce.getAxes(), [&](int64_t axis) { return axis - merged; }));
  return copy;
}

/// Lets the users outside the region read the concatenated chunks of `value`.
void RowRegion::replace(OpBuilder &builder, Value value,
                        ValueRange chunks) const {
  Location loc = value.getLoc();
  auto concat = [&](ValueRange inputs, Type type, Attribute hostBuffer) {
    auto op = builder.create<ConcatOp>(loc, inputs, /*axis=*/0);
    if (hostBuffer)
      op->setAttr(spmd::kHostBufferAttr, hostBuffer);
    return builder.createOrFold<ReshapeOp>(loc, type, op.getY());
  };
  Value whole;
  for (OpOperand &use : llvm::make_early_inc_range(value.getUses())) {
    if (ops.contains(use.getOwner()))
      continue;
    if (!leavesForHost(use)) {
      if (!whole)
        whole = concat(chunks, value.getType(), /*hostBuffer=*/{});
      use.set(whole);
      continue;
    }
    SmallVector<Value> copies;
    for (Value chunk : chunks) {
      OpBuilder behind(chunk.getContext());
      behind.setInsertionPointAfterValue(chunk);
      copies.push_back(behind.create<ReshapeOp>(loc, chunk.getType(), chunk));
    }
    Operation *copy = use.getOwner(), *result = *copy->user_begin();
    result->getResult(0).replaceAllUsesWith(
        concat(copies, result->getResult(0).getType(),
               result->getAttr(spmd::kHostBufferAttr)));
    result->erase();
    copy->erase();
  }
}

SmallVector<Operation *> RowRegion::split(int64_t chunkRows) {
  OpBuilder builder(ops.back());
  SmallVector<Operation *> copies;
  llvm::MapVector<Value, SmallVector<Value>> outputs;
  for (int64_t begin = 0; begin < rows; begin += chunkRows) {
    IRMapping chunks;
    for (Operation *op : ops) {
      copies.push_back(cloneForChunk(
          builder, op, begin, std::min(chunkRows, rows - begin), chunks));
      for (Value result : op->getResults())
        if (isUsedOutside(result))
          outputs[result].push_back(chunks.lookup(result));
    }
  }
  for (const auto &[value, chunks] : outputs)
    replace(builder, value, chunks);
  for (Operation *op : llvm::reverse(ops))
    op->erase();
  return copies;
}
