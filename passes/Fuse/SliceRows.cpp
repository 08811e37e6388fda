//===- SliceRows.cpp - Per-token layers over slices of a row --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The token layers between two operations that need all tokens, such as
// attention or a collective, form a region that runs slice after slice. Tensors
// that only other regions read, such as the residual stream, stay in slices and
// are never copied.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/Pass.h"
#include "mlir/Dialect/Arith/IR/Arith.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "mlir/IR/IRMapping.h"
#include "passes/Fuse/Neighbours.h"
#include "passes/Fuse/Passes.h"
#include "passes/Fuse/RowRegion.h"
#include "passes/Fuse/TokenLayers.h"

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_SLICEROWS
#include "passes/Fuse/Passes.h.inc"
} // namespace partita

namespace {

/// Gathers the token layers of a block into regions, and moves all other
/// operations out of their way. Those with effects keep their order.
class RegionFormer {
public:
  RegionFormer(const TokenLayers &layers, bool hasTemporaryBuckets)
      : layers(layers), hasTemporaryBuckets(hasTemporaryBuckets) {}

  std::vector<SmallVector<Operation *>> run(Block &block) {
    for (Operation &op : block) {
      if (isBoundary(&op))
        close(&op, /*postponed=*/{});
      else if (layers.lookup(&op) && mustWait(&op))
        close(&op, choosePostponed(&op));
      add(&op);
      visited.insert(&op);
    }
    return std::move(regions);
  }

private:
  using Operations = llvm::SetVector<Operation *>;

  static bool isFence(Operation *op) {
    return isa<spmd::BeginOp, AssignOp, func::ReturnOp>(op) || isUpdate(op);
  }

  /// True if the whole open region has to run before `op`.
  bool isBoundary(Operation *op) const {
    const RowWise *loops = layers.lookup(op);
    if (open.empty() || !loops)
      return isFence(op);
    return passOf(op) != passOf(open.front()) ||
           loops->getRows() != layers.lookup(open.front())->getRows() ||
           (hasTemporaryBuckets && holdsTooManyWeights());
  }

  /// True if the token layer `op` reads what only exists after the last slice.
  bool mustWait(Operation *op) const {
    return llvm::any_of(op->getOpOperands(), [&](OpOperand &use) {
      Operation *producer = use.get().getDefiningOp();
      return behind.contains(producer) ||
             (open.contains(producer) && !layers.passesSlices(use));
    });
  }

  void add(Operation *op) {
    if (layers.lookup(op)) {
      open.insert(op);
      return;
    }
    if (open.empty())
      return;
    others.push_back(op);
    if ((!isa<ReadOp>(op) && !isMemoryEffectFree(op)) ||
        llvm::any_of(op->getOperands(), [&](Value operand) {
          Operation *producer = operand.getDefiningOp();
          return open.contains(producer) || behind.contains(producer);
        }))
      behind.insert(op);
  }

  bool isReadLater(Value value) const {
    return llvm::any_of(value.getUsers(), [&](Operation *user) {
      return !visited.contains(user) && passOf(user) == passOf(open.front());
    });
  }

  /// ZeRO holds the gathered weights and the gradients of a region until its
  /// last slice. So it ends where far fewer bytes would leave it.
  bool holdsTooManyWeights() const {
    int64_t held = 0, leaving = 0;
    for (Operation *op : open) {
      const RowWise &loops = *layers.lookup(op);
      for (OpOperand &operand : op->getOpOperands())
        if (loops.isShared(operand))
          held += byteSize(tensorType(operand.get()));
      for (OpResult result : op->getResults())
        if (loops.isSum(result))
          held += byteSize(tensorType(result));
        else if (isReadLater(result))
          leaving += byteSize(tensorType(result));
    }
    return held > 4 * leaving;
  }

  /// Returns the last operations of the open region that should join `next`
  /// instead, so that the fewest bytes pass between the two regions. The
  /// gradient of an MLP's wide tensor, for one, stands before the recomputed
  /// attention of its block.
  Operations choosePostponed(Operation *next) const {
    Operations movable;
    DenseSet<Value> passing;
    auto canWait = [&](OpOperand &use) {
      Operation *user = use.getOwner();
      return user == next ? layers.passesSlices(use)
                          : !visited.contains(user) || movable.contains(user);
    };
    int64_t saved = 0, mostSaved = 0;
    size_t count = 0;
    for (Operation *op : llvm::reverse(open)) {
      if (!llvm::all_of(op->getUses(), canWait))
        continue;
      movable.insert(op);
      const RowWise &loops = *layers.lookup(op);
      for (OpResult result : op->getResults())
        if (!loops.isSum(result))
          saved += byteSize(tensorType(result));
      for (OpOperand &operand : op->getOpOperands())
        if (Value value = operand.get(); loops.hasRows(operand) &&
                                         !isReadLater(value) &&
                                         passing.insert(value).second)
          saved -= byteSize(tensorType(value));
      if (saved > mostSaved) {
        mostSaved = saved;
        count = movable.size();
      }
    }
    ArrayRef<Operation *> chosen = movable.getArrayRef().take_front(count);
    return {chosen.rbegin(), chosen.rend()};
  }

  /// Ends the open region before `next`, and opens one of `postponed`. Only
  /// what the region reads stays before it.
  void close(Operation *next, Operations postponed) {
    open.set_subtract(postponed);
    DenseSet<Operation *> needed(open.begin(), open.end());
    for (Operation *op : llvm::reverse(others))
      if (llvm::any_of(op->getUsers(),
                       [&](Operation *user) { return needed.contains(user); }))
        needed.insert(op);
    for (Operation *op : open)
      op->moveBefore(next);
    for (Operation *op : others)
      if (!needed.contains(op))
        op->moveBefore(next);
    for (Operation *op : postponed)
      op->moveBefore(next);
    if (!open.empty())
      regions.emplace_back(open.getArrayRef());
    open = std::move(postponed);
    others.clear();
    behind.clear();
  }

  const TokenLayers &layers;
  bool hasTemporaryBuckets;
  std::vector<SmallVector<Operation *>> regions;
  Operations open;
  /// The other operations since the open region began.
  SmallVector<Operation *> others;
  /// Those of them that cannot run before it.
  DenseSet<Operation *> behind;
  DenseSet<Operation *> visited;
};

/// Returns `region` with its own copies of the dropout masks that an earlier
/// region of its pass draws, so that no mask is kept between them.
SmallVector<Operation *> withOwnMasks(ArrayRef<Operation *> region,
                                      const SlicedValues &sliced) {
  SmallVector<Operation *> ops;
  IRMapping copies;
  for (Operation *op : region) {
    for (OpOperand &operand : op->getOpOperands()) {
      Value value = operand.get();
      Operation *mask = value.getDefiningOp<DropoutMaskOp>();
      if (!mask || !sliced.contains(value) || passOf(mask) != passOf(op) ||
          llvm::is_contained(region, mask))
        continue;
      if (!copies.contains(value))
        ops.push_back(OpBuilder(op).clone(*mask, copies));
      operand.set(copies.lookup(value));
    }
    ops.push_back(op);
  }
  return ops;
}

struct SliceRowsPass : partita::impl::SliceRowsBase<SliceRowsPass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    auto tokens = module->getAttrOfType<IntegerAttr>(dist::kRowSliceAttr);
    if (!tokens || tokens.getInt() < 1)
      return markAllAnalysesPreserved();
    if (failed(verifyFunctions(module)))
      return signalPassFailure();
    for (auto function : module.getOps<func::FuncOp>())
      slice(function, tokens.getInt());
  }

private:
  void slice(func::FuncOp function, int64_t tokens) {
    Block &block = function.front();
    TokenLayers layers(block, tokens);
    SlicedValues sliced;
    for (Operation &op : block)
      for (Value result : op.getResults())
        if (layers.staysSliced(result))
          sliced.try_emplace(result);
    RegionFormer former(layers, dist::syncsInMicroSteps(getOperation()));
    for (ArrayRef<Operation *> ops : former.run(block)) {
      int64_t rows = layers.lookup(ops.front())->getRows();
      RowRegion(rows, withOwnMasks(ops, sliced))
          .slice(layers.rangesOf(rows), sliced);
      ++numRegions;
    }
    eraseDeadOperations(function);
  }
};

} // namespace
