//===- NormGroups.cpp - The samples that share a batch norm ---------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/NormGroups.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/NN/IR/Factors.h"
#include "dialects/NN/IR/NNOps.h"
#include "dialects/NN/IR/Pass.h"
#include "dialects/NN/IR/Signature.h"
#include "mlir/Dialect/Func/IR/FuncOps.h"

using namespace mlir;

namespace partita::plan {

bool isLocalNorm(Operation *op) {
  auto norm = dyn_cast<nn::NormalizeOp>(op);
  auto variance = norm ? norm.getVariance().getDefiningOp<nn::VarianceOp>()
                       : nn::VarianceOp();
  // Weight standardization is a batch norm too, but sees no samples.
  return variance && variance.getLocal() && nn::isForward(op) &&
         !nn::argumentsBehind(norm.getX()).empty();
}

bool hasLocalNorm(ModuleOp trained) {
  auto step = trained.lookupSymbol<func::FuncOp>("step");
  return step &&
         llvm::any_of(step.getOps<nn::NormalizeOp>(),
                      [](nn::NormalizeOp op) { return isLocalNorm(op); });
}

/// Returns the shards of a dimension of the input of `norm`.
static std::vector<dist::Range> shardsOfNorm(nn::VarianceOp norm, int dim) {
  dist::GridAttr grid = dist::gridOf(norm);
  const auto cuts =
      dist::cutsOf(grid, norm.getIterationSpace(),
                   norm->getAttrOfType<dist::SplitAttr>(dist::kSplitAttr));
  return dist::rangesOf(dist::toGrid(grid), cuts[dim],
                        nn::shapeOf(norm.getX())[dim]);
}

/// True if some rank gets exactly one of the `shards`' samples at a time.
static bool leavesOneSample(ArrayRef<dist::Range> shards,
                            DenseI64ArrayAttr microBatch) {
  return llvm::any_of(shards, [&](dist::Range shard) {
    if (shard.empty() || !microBatch || microBatch.size() > 1)
      return shard.size() == 1;
    return (shard.size() - 1) % microBatch[0] == 0;
  });
}

LogicalResult verifyNormGroups(ModuleOp planned, StringRef remedy) {
  auto step = planned.lookupSymbol<func::FuncOp>("step");
  if (!step || step.getOps<nn::VarianceOp>().empty())
    return success();
  const nn::BatchFactors factors(step, /*followsCopies=*/true);
  auto microBatch =
      planned->getAttrOfType<DenseI64ArrayAttr>(dist::kMicroBatchAttr);
  for (auto norm : step.getOps<nn::VarianceOp>()) {
    int64_t values = 1;
    for (int64_t axis : norm.getAxes())
      values *= nn::shapeOf(norm.getX())[axis];
    if (values == 1)
      return emitError(norm.getLoc())
             << "batch norm sees one value of each channel, so its result "
                "would ignore its input; "
             << remedy << ", or pass --batch-norm frozen";
    std::optional<nn::Factor> samples = factors.of(norm.getX());
    if (!norm.getLocal() || !samples || samples->size == 1 ||
        !llvm::is_contained(norm.getAxes(), samples->dim))
      continue;
    const std::vector<dist::Range> shards = shardsOfNorm(norm, samples->dim);
    if (samples->outer > 1 && shards.size() > 1)
      return emitError(norm.getLoc())
             << "--batch-norm local: the input of this batch norm has the "
                "batch "
             << samples->outer
             << " times in a row, as after a concatenation, so a rank would "
                "not get its own samples; normalize each part by a call of "
                "its own, or pass --batch-norm global";
    if (values == samples->size && leavesOneSample(shards, microBatch))
      return emitError(norm.getLoc())
             << "--batch-norm local: on some rank, batch norm sees one value "
                "of each channel, so its result would ignore its input; "
             << remedy << (microBatch ? " or another --micro-batch" : "")
             << ", or pass --batch-norm global";
  }
  return success();
}

} // namespace partita::plan
