//===- MicroBatches.cpp - The micro-batches of a pipeline -----------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "passes/Plan/Apply/MicroBatches.h"
#include "dialects/Dist/IR/Pipeline.h"
#include "dialects/Dist/Interfaces/Layouts.h"
#include "dialects/NN/IR/NNOps.h"

using namespace mlir;

namespace partita::stages {

static int64_t batchOrOne(func::FuncOp step) {
  return std::max<int64_t>(nn::batchOf(step).value_or(1), 1);
}

int64_t batchShardsOf(func::FuncOp step) {
  int64_t shards = 1;
  for (BlockArgument input : step.getArguments()) {
    int64_t own = 1;
    for (Attribute axis : dist::batchAxesOf(input))
      own *= dist::gridOf(step).getAxisSize(cast<StringAttr>(axis));
    shards = std::max(shards, own);
  }
  return shards;
}

int64_t microBatchSamplesOf(func::FuncOp step, ArrayRef<int64_t> sizes) {
  if (auto given = step->getParentOp()->getAttrOfType<DenseI64ArrayAttr>(
          dist::kMicroBatchAttr);
      given && sizes.empty())
    sizes = given.asArrayRef();
  if (sizes.empty())
    return batchOrOne(step);
  int64_t samples = 0;
  for (int64_t size : sizes)
    samples += std::min(size, batchOrOne(step));
  if (sizes.size() == 1)
    samples *= batchShardsOf(step);
  return std::clamp<int64_t>(samples, 1, batchOrOne(step));
}

int64_t countMicroBatches(func::FuncOp step, ArrayRef<int64_t> sizes) {
  return llvm::divideCeilSigned(batchOrOne(step),
                                microBatchSamplesOf(step, sizes));
}

std::vector<int64_t> defaultMicroBatches(func::FuncOp step) {
  // With four for each pipeline rank, less than a fifth of a step is idle.
  constexpr int64_t kPerPipeRank = 4;
  int64_t share = llvm::divideCeilSigned(batchOrOne(step), batchShardsOf(step));
  int64_t least =
      llvm::divideCeilSigned(share, dist::PipelineAttr::kMostMicroBatches);
  std::vector<int64_t> sizes;
  int64_t most =
      share / (kPerPipeRank * dist::PipelineAttr::of(step).getNumPipeRanks());
  do {
    // A size that divides the share makes the last micro-batch like the others.
    most = std::max(most, least);
    int64_t size = most;
    while (share % size != 0 && size > std::max(least, (most + 1) / 2))
      --size;
    if (share % size != 0)
      size = most;
    most = size == least ? 0 : size / 2;
    sizes.push_back(size);
  } while (most > 0);
  return sizes;
}

} // namespace partita::stages
