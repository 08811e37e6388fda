//===- SplitMicroBatches.cpp - Accumulate, then update --------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Chooses the micro-batches of each batch shard and rewrites all functions.
//
//===----------------------------------------------------------------------===//

#include "dialects/Dist/Interfaces/Refusal.h"
#include "dialects/Dist/Interfaces/SyncMethods.h"
#include "dialects/NN/IR/NNOps.h"
#include "passes/Partition/ClassProgram.h"
#include "passes/Partition/MicroBatches.h"
#include "passes/Partition/MicroStep.h"
#include "passes/Partition/Passes.h"

using namespace mlir;
using namespace partita;
using namespace partita::dist;

namespace partita {
#define GEN_PASS_DEF_SPLITMICROBATCHES
#include "passes/Partition/Passes.h.inc"
} // namespace partita

namespace {

struct AnalysedFunction {
  func::FuncOp function;
  ValueLayouts layouts;
  SampleFlow flow;
};

struct SplitMicroBatchesPass
    : partita::impl::SplitMicroBatchesBase<SplitMicroBatchesPass> {
  void runOnOperation() override {
    ModuleOp module = getOperation();
    auto wanted = module->getAttrOfType<DenseI64ArrayAttr>(kMicroBatchAttr);
    auto step = module.lookupSymbol<func::FuncOp>("step");
    grid = gridOf(module);
    if (!wanted || !step || !grid || MicroStepsAttr::of(module))
      return markAllAnalysesPreserved();
    if (failed(nn::verifyFunctions(module)) || failed(split(step, wanted)))
      signalPassFailure();
  }

private:
  LogicalResult split(func::FuncOp function, ArrayRef<int64_t> wanted) {
    batch = nn::batchOf(function).value_or(0);
    if (*llvm::min_element(wanted) >= batch)
      return success();
    FailureOr<AnalysedFunction> step = analyse(function);
    if (failed(step))
      return failure();
    findShards(*step);
    SmallVector<int64_t> shares, most(wanted);
    for (dist::Range range : rangesOf(toGrid(grid), shards, batch))
      shares.push_back(range.size());
    if (wanted.size() == 1)
      most.assign(shares.size(), wanted.front());
    if (most.size() != shares.size())
      return emitRefusal(getOperation().getLoc())
             << "--micro-batch has " << wanted.size()
             << " sizes, but the plan has " << shares.size()
             << " batch shard(s); give one size, or one for each shard";

    MicroBatches batches = MicroBatches::independent(shares, most);
    if (*llvm::max_element(batches.trips) == 0)
      return success();
    func::FuncOp loop = build(*step, "accumulate", batches.sizes);
    if (!llvm::all_equal(batches.trips) &&
        (syncsInMicroSteps(getOperation()) || PipelineAttr::of(function) ||
         !isIndependent(loop))) {
      loop.erase();
      // One size is that of the largest share; the others keep their
      // proportion.
      if (wanted.size() == 1 && !shards.ranges.empty())
        for (auto [size, share] : llvm::zip(batches.sizes, shares))
          size = llvm::divideCeilSigned(share * wanted.front(),
                                        *llvm::max_element(shares));
      batches = MicroBatches::inLockstep(batch, batches.sizes);
      loop = build(*step, "accumulate", batches.sizes);
    }
    if (PipelineAttr::of(function) &&
        batches.trips.front() >= PipelineAttr::kMostMicroBatches)
      return emitRefusal(getOperation().getLoc())
             << "a pipeline takes at most " << PipelineAttr::kMostMicroBatches
             << " micro-batches in a step, found " << batches.trips.front() + 1
             << "; choose a larger --micro-batch";
    if (failed(noteMicroSteps(*step, batches)))
      return failure();
    func::FuncOp last = build(*step, "step", batches.last);
    function.erase();
    // Or their activations would decide the size of the arena.
    for (auto other : llvm::to_vector(getOperation().getOps<func::FuncOp>())) {
      if (other == loop || other == last)
        continue;
      FailureOr<AnalysedFunction> analysed = analyse(other);
      if (failed(analysed))
        return failure();
      build(*analysed, other.getName(), batches.sizes);
      other.erase();
    }
    return success();
  }

  FailureOr<AnalysedFunction> analyse(func::FuncOp function) {
    nn::eraseDeadOperations(function);
    FailureOr<ValueLayouts> layouts = ValueLayouts::compute(function, grid);
    if (failed(layouts))
      return failure();
    FailureOr<SampleFlow> flow =
        SampleFlow::compute(function, batch, &*layouts);
    if (failed(flow))
      return failure();
    return AnalysedFunction{function, std::move(*layouts), std::move(*flow)};
  }

  func::FuncOp build(const AnalysedFunction &from, StringRef name,
                     ArrayRef<int64_t> sizes) {
    return buildMicroStep(from.function, name, from.flow, from.layouts,
                          shards.axes, sizes);
  }

  /// Layers may shard the batch differently; sizes are those of the finest way.
  void findShards(AnalysedFunction &step) {
    shards = DimCut();
    Grid sizes = toGrid(grid);
    auto consider = [&](Value value) {
      SampleAxis axis = step.flow.axisOf(value);
      if (!axis || nn::shapeOf(value)[axis.dim] != batch)
        return;
      DimCut cut = toLayout(grid, step.layouts.of(value)).dims[axis.dim];
      if (sizes.partsOf(cut.axes) > sizes.partsOf(shards.axes))
        shards = cut;
    };
    llvm::for_each(step.function.getArguments(), consider);
    for (Operation &op : step.function.front())
      llvm::for_each(op.getResults(), consider);
  }

  /// Whether each shard reads its own samples only and waits for no other.
  bool isIndependent(func::FuncOp loop) {
    FailureOr<ValueLayouts> layouts = ValueLayouts::compute(loop, grid);
    if (failed(layouts))
      return false;
    for (Value input : loop.getArguments()) {
      Layout layout = toLayout(grid, layouts->of(input));
      if (!input.use_empty() &&
          (layout.dims.empty() || layout.dims[0].axes != shards.axes))
        return false;
    }
    MovePaths paths(grid);
    for (Operation &op : loop.front())
      for (auto [x, want] :
           llvm::zip(op.getOperands(), layouts->of(&op).operands))
        for (const Move &move :
             paths.find(nn::tensorType(x), layouts->of(x), want))
          if (move.kind != MoveKind::slice)
            return false;
    return true;
  }

  LogicalResult noteMicroSteps(AnalysedFunction &step,
                               const MicroBatches &batches) {
    auto norms = llvm::make_filter_range(
        step.function.getOps<nn::VarianceOp>(), [&](Operation *op) {
          return step.flow.of(op) == Dependence::statistic;
        });
    Builder builder(&getContext());
    auto axes = llvm::map_to_vector(shards.axes, [&](int axis) -> Attribute {
      return grid.getAxes()[axis];
    });
    auto steps = MicroStepsAttr::get(
        &getContext(), builder.getArrayAttr(axes),
        builder.getDenseI64ArrayAttr(batches.sizes),
        builder.getDenseI64ArrayAttr(batches.trips),
        builder.getDenseI64ArrayAttr(batches.last), !norms.empty());
    getOperation()->setAttr(MicroStepsAttr::kKey, steps);
    for (nn::VarianceOp norm : norms) {
      int64_t values = nn::tensorType(norm.getX()).getNumElements() / batch *
                       steps.getSamples(/*ofStep=*/true);
      if (values == nn::tensorType(norm.getMean()).getNumElements())
        return emitRefusal(norm.getLoc())
               << "batch norm needs more than one value per channel, but the "
                  "last micro-batch has one sample; choose another "
                  "--micro-batch or --batch";
    }
    bool hasStatistics =
        llvm::any_of(step.function.front(), [&](Operation &op) {
          return step.flow.of(&op) == Dependence::statistic;
        });
    weakenSemantics(getOperation(),
                    hasStatistics ? Semantics::changed : Semantics::reordered);
    return success();
  }

  GridAttr grid;
  int64_t batch = 0;
  /// Of the samples of the whole batch.
  DimCut shards;
};

} // namespace
