//===- ChunkInference.cpp - Evaluation within the memory of training ------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// @eval and @predict share the arena with the training step. Where one of them
// would need more than that step, the tensors at its peak are computed in
// chunks of rows. Chunks do not communicate, so each rank class decides for
// itself.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/IR/Offload.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/IR/Recomputed.h"
#include "dialects/SPMD/IR/HostResults.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"
#include "passes/Fuse/Neighbours.h"
#include "passes/Fuse/Passes.h"
#include "passes/Fuse/RowRegion.h"
#include "llvm/ADT/MapVector.h"
#include "llvm/ADT/StringMap.h"
#include <numeric>

using namespace mlir;
using namespace partita;
using namespace partita::nn;

namespace partita {
#define GEN_PASS_DEF_CHUNKINFERENCE
#include "passes/Fuse/Passes.h.inc"
} // namespace partita

namespace {

int64_t bytesOf(Value value) { return byteSize(tensorType(value)); }

/// The temporaries that are live together when a function needs most memory.
/// Buffer assignment needs at least as much.
struct Peak {
  int64_t bytes = 0;
  /// The largest first.
  SmallVector<Value> values;
};

/// Returns the value in whose memory `value` lies.
Value storageOf(Value value) {
  while (isa_and_nonnull<ReshapeOp, spmd::AllReduceOp>(value.getDefiningOp()))
    value = value.getDefiningOp()->getOperand(0);
  return value;
}

/// Returns the values that may be computed right in the lasting memory of a
/// gradient, an accumulator or a variable.
DenseSet<Value> findLasting(Block &block) {
  DenseSet<Value> lasting;
  for (Operation &op : llvm::reverse(block)) {
    bool mayAddTerms = isa<FusedOp>(op) && lasting.contains(op.getResult(0));
    if (!mayAddTerms && !isUpdate(&op) && !isa<AccumulateOp, AssignOp>(op))
      continue;
    for (Value operand : op.getOperands())
      lasting.insert(storageOf(operand));
  }
  return lasting;
}

/// Adds the saved values that may leave the device: the inputs of recomputed
/// blocks, or all if there are none or they lie in the rings of a pipeline.
void addOffloaded(func::FuncOp function, DenseSet<Value> &values) {
  dist::Offload offload(function->getParentOfType<ModuleOp>());
  if (!offload.isAuto() && !offload.moves(dist::OffloadKind::activations))
    return;
  auto ops = llvm::make_pointer_range(function.front());
  bool takesAll =
      dist::PipelineAttr::of(function) || llvm::none_of(ops, isRecomputed);
  for (Operation *op : ops)
    if (takesAll ? !isForward(op) : isRecomputed(op))
      for (Value operand : op->getOperands())
        if (passOf(storageOf(operand)) == nn::Pass::forward)
          values.insert(storageOf(operand));
}

Peak findPeak(func::FuncOp function) {
  Block &block = function.front();
  DenseSet<Value> elsewhere = findLasting(block);
  addOffloaded(function, elsewhere);
  // Times count in halves. A loop may write over an operand that dies in it, so
  // its results begin half a step after it has read.
  llvm::MapVector<Value, std::pair<size_t, size_t>> lifetimes;
  size_t now = 0;
  for (Operation &op : block) {
    if (!spmd::isHostResult(&op))
      for (Value operand : op.getOperands())
        if (auto *found = lifetimes.find(storageOf(operand));
            found != lifetimes.end())
          found->second.second = now;
    size_t begin = now + isa<FusedOp>(op);
    if (!isa<ReadOp, ConstantOp, AccumulateOp>(op) && !spmd::isHostResult(&op))
      for (Value result : op.getResults())
        if (storageOf(result) == result && !elsewhere.contains(result))
          lifetimes[result] = {begin, begin};
    now += 2;
  }
  std::vector<int64_t> live(now + 1);
  for (auto [value, lifetime] : lifetimes) {
    live[lifetime.first] += bytesOf(value);
    live[lifetime.second + 1] -= bytesOf(value);
  }
  std::partial_sum(live.begin(), live.end(), live.begin());
  size_t time = llvm::max_element(live) - live.begin();
  Peak peak{live[time], {}};
  for (auto [value, lifetime] : lifetimes)
    if (lifetime.first <= time && time <= lifetime.second)
      peak.values.push_back(value);
  llvm::stable_sort(peak.values,
                    [](Value a, Value b) { return bytesOf(a) > bytesOf(b); });
  return peak;
}

/// Returns the rows of a chunk of which `region` needs about `budget` bytes.
int64_t chooseChunkRows(const RowRegion &region, int64_t rows, int64_t budget) {
  // Each chunk is a few lines of the program.
  constexpr int64_t kMostChunks = 256;
  int64_t chunks = std::clamp<int64_t>(
      llvm::divideCeilSigned(region.getBytes(), budget), 2, kMostChunks);
  int64_t size = llvm::divideCeilSigned(rows, chunks);
  // Matmuls are fastest on whole tiles.
  constexpr int64_t kTile = 64;
  return size >= 4 * kTile ? size / kTile * kTile : size;
}

struct ChunkInferencePass
    : partita::impl::ChunkInferenceBase<ChunkInferencePass> {
  using ChunkInferenceBase::ChunkInferenceBase;

  void runOnOperation() override {
    if (failed(verifyFunctions(getOperation())))
      return signalPassFailure();
    SmallVector<func::FuncOp> training, inference, predictions;
    for (auto function : getOperation().getOps<func::FuncOp>()) {
      std::optional<spmd::Phase> phase = spmd::phaseOf(function);
      if (phase == spmd::Phase::step || phase == spmd::Phase::accumulate)
        training.push_back(function);
      if (phase == spmd::Phase::eval || phase == spmd::Phase::predict)
        inference.push_back(function);
      if (phase == spmd::Phase::predict)
        predictions.push_back(function);
    }
    if (training.empty() || inference.empty())
      return markAllAnalysesPreserved();
    moveResultsToHost(predictions);
    DenseMap<Attribute, int64_t> ofClass;
    for (func::FuncOp function : training) {
      int64_t &bytes = ofClass[function->getAttr(spmd::kClassAttr)];
      bytes = std::max(bytes, findPeak(function).bytes);
    }
    for (func::FuncOp function : inference)
      fit(function, ofClass.lookup(function->getAttr(spmd::kClassAttr)));
  }

private:
  /// The runtime looks for a result in the same place on all ranks, so one
  /// large shard moves those of all classes.
  void moveResultsToHost(ArrayRef<func::FuncOp> functions) {
    auto nameOf = [](func::FuncOp function, OpOperand &result) {
      unsigned index = result.getOperandNumber();
      auto name = function.getResultAttrOfType<StringAttr>(index, kNameAttr);
      return name ? name.str() : std::to_string(index);
    };
    llvm::StringMap<int64_t> buffers;
    for (func::FuncOp function : functions)
      for (OpOperand &result : function.front().back().getOpOperands())
        if (!shapeOf(result.get()).empty() && bytesOf(result.get()) >= minBytes)
          buffers.try_emplace(nameOf(function, result), buffers.size());
    for (func::FuncOp function : functions)
      for (OpOperand &result : function.front().back().getOpOperands()) {
        auto buffer = buffers.find(nameOf(function, result));
        Value value = result.get();
        if (buffer == buffers.end() ||
            spmd::isHostResult(storageOf(value).getDefiningOp()))
          continue;
        OpBuilder builder(result.getOwner());
        Location loc = value.getLoc();
        Value copy = builder.create<ReshapeOp>(loc, value.getType(), value);
        auto concat = builder.create<ConcatOp>(loc, copy, /*axis=*/0);
        concat->setAttr(spmd::kHostBufferAttr,
                        builder.getI64IntegerAttr(buffer->second));
        result.set(concat);
      }
  }

  /// Lowers the peak of `function` below that of training, as far as it can.
  void fit(func::FuncOp function, int64_t trainingBytes) {
    // The margin is for gaps between buffers. A chunk shares the rest with the
    // inputs and outputs of its region.
    int64_t limit = trainingBytes / 8 * 7;
    int64_t budget = std::max<int64_t>({trainingBytes / 4, minBytes / 16, 1});
    DenseSet<Operation *> chunked;
    auto splitAround = [&](Value seed) {
      ArrayRef<int64_t> shape = shapeOf(seed);
      if (shape.size() < 2 || bytesOf(seed) < minBytes ||
          chunked.contains(seed.getDefiningOp()))
        return false;
      // Rows are tokens, or else samples.
      for (int64_t rows :
           {ShapedType::getNumElements(shape.drop_back()), shape.front()})
        if (std::optional<RowRegion> region = RowRegion::around(seed, rows)) {
          for (Operation *copy :
               region->split(chooseChunkRows(*region, rows, budget)))
            chunked.insert(copy);
          ++numRegions;
          return true;
        }
      return false;
    };
    Peak peak = findPeak(function);
    while (peak.bytes > limit && llvm::any_of(peak.values, splitAround))
      peak = findPeak(function);
  }
};

} // namespace
