//===- AttentionRows.cu - Blocks of the rows of heads ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A warp takes a row.
//
//===----------------------------------------------------------------------===//

#include "AttentionRows.h"

#include "Lanes.h"
#include "Packs.h"

#include <cmath>

using namespace partita;
using namespace partita::kernels;

namespace {

/// Moves rows from one tensor to another, four elements at once if it can.
class RowMover {
public:
  RowMover(const HeadRows &from, const HeadRows &to, std::int64_t features)
      : source(from.data, from.type), target(to.data, to.type),
        from(from.strides), to(to.strides), features(int(features)) {
    std::int64_t steps = features;
    for (const HeadStrides &each : {from.strides, to.strides})
      steps |= each.offset | each.batch | each.head | each.row;
    isAligned = areFours(steps, {from.data, to.data});
  }

  __device__ void move(const RowIndex &at, float factor,
                       bool adds = false) const {
    if (isAligned)
      movePacks<4>(at, factor, adds);
    else
      movePacks<1>(at, factor, adds);
  }

private:
  template <int kCount>
  __device__ void movePacks(const RowIndex &at, float factor, bool adds) const {
    const std::int64_t read = rowAt(from, at), written = rowAt(to, at);
    for (int f = kCount * laneIndex<kWarp>(); f < features;
         f += kCount * kWarp) {
      const Pack<kCount> x = source.load<kCount>(read + f);
      Pack<kCount> y = {};
      if (adds)
        y = target.load<kCount>(written + f);
#pragma unroll
      for (int j = 0; j < kCount; ++j)
        y.at[j] += factor * x.at[j];
      target.store(written + f, y);
    }
  }

  Packs source, target;
  HeadStrides from, to;
  int features;
  bool isAligned;
};

__global__ void moveHeadRowsKernel(RowBlock block, RowMover mover, float factor,
                                   bool adds, const std::int32_t *lengths) {
  for (std::int64_t i = firstPosition<kWarp>(); i < block.count();
       i += positionStride<kWarp>())
    if (const RowIndex at = block[i];
        !lengths ||
        at.row - block.first.row < lengths[at.sample - block.first.sample])
      mover.move(at, factor, adds);
}

__global__ void finishSoftmaxKernel(AttentionPlan plan, RowBlock queries,
                                    RowMover mover, float *statistics,
                                    float *logSums) {
  for (std::int64_t i = firstPosition<kWarp>(); i < queries.count();
       i += positionStride<kWarp>()) {
    const std::int64_t position = positionOf(plan, queries[i]);
    float *two = statistics + 2 * position;
    const float maximum = two[0], sum = two[1];
    mover.move(queries[i], sum == 0.0f ? 0.0f : 1.0f / sum);
    __syncwarp();
    if (laneIndex<kWarp>() != 0)
      continue;
    two[0] = sum == 0.0f ? 0.0f : maximum;
    two[1] = sum == 0.0f ? 0.0f : logf(sum);
    if (logSums)
      logSums[position] = plan.leavesBand(maximum) ? kSilentLogSum : 0.0f;
  }
}

__global__ void addSinksKernel(RowBlock queries, RowMover mover,
                               const float *sinks, float *statistics) {
  for (std::int64_t i = firstPosition<kWarp>(); i < queries.count();
       i += positionStride<kWarp>()) {
    float *two = statistics + 2 * i;
    const float sink = sinks[queries[i].head], maximum = fmaxf(two[0], sink);
    const float ofKeys = expf(two[0] - maximum + two[1]);
    const float sum = ofKeys + expf(sink - maximum);
    mover.move(queries[i], ofKeys / sum);
    __syncwarp();
    if (laneIndex<kWarp>() != 0)
      continue;
    two[0] = maximum;
    two[1] = logf(sum);
  }
}

} // namespace

void kernels::copyRows(Stream &stream, const RowBlock &block,
                       std::int64_t features, const HeadRows &from,
                       const HeadRows &to, float factor) {
  cuda::launch(moveHeadRowsKernel, cuda::blocksFor(block.count() * kWarp),
               cuda::kThreads, 0, stream, block, RowMover(from, to, features),
               factor, false, nullptr);
}

void kernels::addRows(Stream &stream, const RowBlock &block,
                      std::int64_t features, const HeadRows &from,
                      const HeadRows &to, const std::int32_t *lengths) {
  cuda::launch(moveHeadRowsKernel, cuda::blocksFor(block.count() * kWarp),
               cuda::kThreads, 0, stream, block, RowMover(from, to, features),
               1.0f, true, lengths);
}

void kernels::finishSoftmax(Stream &stream, const AttentionPlan &plan,
                            const RowBlock &queries, const HeadRows &sums,
                            void *y, float *statistics, float *logSums) {
  cuda::launch(finishSoftmaxKernel, cuda::blocksFor(queries.count() * kWarp),
               cuda::kThreads, 0, stream, plan, queries,
               RowMover(sums, {y, plan.type, plan.strides.y}, plan.valueDepth),
               statistics, logSums);
}

void kernels::addSinks(Stream &stream, const AttentionPlan &plan,
                       const float *sinks, void *y, float *statistics) {
  const RowBlock all = {{}, plan.batch, plan.heads, plan.queries};
  const HeadRows results = {y, plan.type, plan.strides.y};
  cuda::launch(addSinksKernel, cuda::blocksFor(all.count() * kWarp),
               cuda::kThreads, 0, stream, all,
               RowMover(results, results, plan.valueDepth), sinks, statistics);
}
