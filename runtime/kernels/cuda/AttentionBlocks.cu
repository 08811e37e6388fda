//===- AttentionBlocks.cu - Attention in our own kernels ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A thread block owns 64 queries and walks the keys 64 at a time, or, for dk
// and dv, owns 64 keys and walks the queries. So every result has one writer.
// Each of 16 x 16 threads holds 4 x 4 scores. A block computes 64 or 128
// features of its results; deeper heads take several blocks, each of which
// computes the scores.
//
//===----------------------------------------------------------------------===//

#include "AttentionBlocks.h"

#include "Lanes.h"

#include <algorithm>
#include <cmath>
#include <cuda_bf16.h>
#include <cuda_fp16.h>

using namespace partita;
using namespace partita::kernels;

namespace {

constexpr int kTile = 64;
constexpr int kEach = 4;
constexpr int kSide = kTile / kEach;
constexpr int kBlockThreads = kSide * kSide;

/// A thread's part of a tile: [row that the block owns][other row or feature].
using Patch = float[kEach][kEach];

struct alignas(16) SharedTiles {
  // Padded against bank conflicts, by a whole vector.
  float operands[kTile][kTile + 4];
  float weights[kTile][kTile + 4];
  int votes[kBlockThreads / kWarp];
};

/// Where the thread's patch begins.
__device__ int patchRow() {
  return static_cast<int>(threadIdx.x) / kSide * kEach;
}
__device__ int patchColumn() {
  return static_cast<int>(threadIdx.x) % kSide * kEach;
}

PARTITA_HOST_DEVICE std::int64_t tilesOf(std::int64_t count,
                                         std::int64_t tile = kTile) {
  return (count + tile - 1) / tile;
}

//===----------------------------------------------------------------------===//
// Products of tiles
//===----------------------------------------------------------------------===//

__device__ float loadElement(DType type, const void *data, std::int64_t i) {
  if (type == DType::f32)
    return static_cast<const float *>(data)[i];
  if (type == DType::bf16)
    return static_cast<const __nv_bfloat16 *>(data)[i];
  return static_cast<const __half *>(data)[i];
}

__device__ void storeElement(DType type, void *data, std::int64_t i,
                             float value) {
  if (type == DType::f32)
    static_cast<float *>(data)[i] = value;
  else if (type == DType::bf16)
    static_cast<__nv_bfloat16 *>(data)[i] = value;
  else
    static_cast<__half *>(data)[i] = value;
}

/// Consecutive rows of a head, of which a tile takes the first kTile.
struct Rows {
  DType type;
  const void *data;
  std::int64_t offset, stride, count, depth;

  /// 0 outside the tensor.
  __device__ float at(int row, std::int64_t feature) const {
    return row < count && feature < depth
               ? loadElement(type, data, offset + row * stride + feature)
               : 0.0f;
  }
};

/// dots = own other^T.
__device__ void dotRows(const Rows &own, const Rows &other, SharedTiles &tiles,
                        Patch &dots) {
  constexpr int kStep = kTile / 2;
#pragma unroll
  for (int n = 0; n < kEach * kEach; ++n)
    dots[n / kEach][n % kEach] = 0.0f;
  for (std::int64_t first = 0; first < own.depth; first += kStep) {
    __syncthreads();
#pragma unroll 2
    for (int n = static_cast<int>(threadIdx.x); n < kTile * kStep;
         n += kBlockThreads) {
      int row = n / kStep, f = n % kStep;
      tiles.operands[f][row] = own.at(row, first + f);
      tiles.operands[kStep + f][row] = other.at(row, first + f);
    }
    __syncthreads();
    const int row = patchRow(), column = patchColumn();
#pragma unroll 4
    for (int f = 0; f < kStep; ++f)
#pragma unroll
      for (int n = 0; n < kEach * kEach; ++n)
        dots[n / kEach][n % kEach] +=
            tiles.operands[f][row + n / kEach] *
            tiles.operands[kStep + f][column + n % kEach];
  }
}

/// sums += weights other, for kParts * kTile features from `first` on.
template <int kParts>
__device__ void addProduct(const Patch &weights, const Rows &other,
                           std::int64_t first, SharedTiles &tiles,
                           Patch (&sums)[kParts]) {
  const int row = patchRow(), column = patchColumn();
#pragma unroll
  for (int part = 0; part < kParts; ++part, first += kTile) {
    if (first >= other.depth)
      return;
    __syncthreads();
    if (part == 0) {
#pragma unroll
      for (int n = 0; n < kEach * kEach; ++n)
        tiles.weights[row + n / kEach][column + n % kEach] =
            weights[n / kEach][n % kEach];
    }
#pragma unroll 4
    for (int n = static_cast<int>(threadIdx.x); n < kTile * kTile;
         n += kBlockThreads)
      tiles.operands[n / kTile][n % kTile] =
          other.at(n / kTile, first + n % kTile);
    __syncthreads();
#pragma unroll 4
    for (int l = 0; l < kTile; ++l)
#pragma unroll
      for (int n = 0; n < kEach * kEach; ++n)
        sums[part][n / kEach][n % kEach] +=
            tiles.weights[row + n / kEach][l] *
            tiles.operands[l][column + n % kEach];
  }
}

/// Writes factor * sums, from the feature `first` on, to the row of `to` that
/// is row i of the thread's patch.
template <int kParts>
__device__ void storeRow(const Patch (&sums)[kParts], int i, float factor,
                         const Rows &to, std::int64_t first, bool adds) {
  const int row = patchRow() + i;
#pragma unroll
  for (int n = 0; n < kParts * kEach; ++n) {
    std::int64_t f = first + n / kEach * kTile + patchColumn() + n % kEach;
    float value = factor * sums[n / kEach][i][n % kEach];
    if (row < to.count && f < to.depth)
      storeElement(to.type, const_cast<void *>(to.data),
                   to.offset + row * to.stride + f,
                   adds ? to.at(row, f) + value : value);
  }
}

/// The values of the threads that share a row, combined.
template <typename Combine>
__device__ float combineRow(float value, const Combine &combine) {
  for (int distance = kSide / 2; distance > 0; distance /= 2)
    value = combine(value, __shfl_xor_sync(0xFFFFFFFFu, value, distance));
  return value;
}

/// Whether any thread of the block says so.
__device__ bool anyThread(bool says, SharedTiles &tiles) {
  int any =
      combineLanes<kWarp>(says ? 1 : 0, [](int a, int b) { return a | b; });
  __syncthreads();
  if (threadIdx.x % kWarp == 0)
    tiles.votes[threadIdx.x / kWarp] = any;
  __syncthreads();
  for (int vote : tiles.votes)
    any |= vote;
  return any != 0;
}

//===----------------------------------------------------------------------===//
// Scores
//===----------------------------------------------------------------------===//

/// What all kernels take.
struct Problem {
  AttentionPlan plan;
  AttentionInputs inputs;
  /// See attendInBlocks.
  const float *logSums;
  /// Blocks that share the features of a tile of results.
  std::int64_t slices;
};

/// A tile of scores, of which the block owns the keys or the queries.
template <bool kOwnsKeys> struct Scores {
  const Problem &problem;
  std::int64_t batch, head, keyHead, firstQuery, firstKey;

  /// The thread's queries and keys, for i and j below kEach.
  __device__ std::int64_t query(int i) const {
    return firstQuery + (kOwnsKeys ? patchColumn() : patchRow()) + i;
  }
  __device__ std::int64_t key(int j) const {
    return firstKey + (kOwnsKeys ? patchRow() : patchColumn()) + j;
  }
  __device__ static float &at(Patch &patch, int i, int j) {
    return kOwnsKeys ? patch[j][i] : patch[i][j];
  }

  __device__ Rows queryRows(const void *data, const HeadStrides &strides,
                            std::int64_t depth) const {
    return {problem.plan.type,
            data,
            rowAt(strides, batch, head, firstQuery),
            strides.row,
            problem.plan.queries - firstQuery,
            depth};
  }
  __device__ Rows keyRows(const void *data, const HeadStrides &strides,
                          std::int64_t depth) const {
    return {problem.plan.type,
            data,
            rowAt(strides, batch, keyHead, firstKey),
            strides.row,
            problem.plan.keys - firstKey,
            depth};
  }
  __device__ Rows q() const {
    return queryRows(problem.inputs.q, problem.plan.strides.q,
                     problem.plan.depth);
  }
  __device__ Rows k() const {
    return keyRows(problem.inputs.k, problem.plan.strides.k,
                   problem.plan.depth);
  }
  __device__ Rows v() const {
    return keyRows(problem.inputs.v, problem.plan.strides.v,
                   problem.plan.valueDepth);
  }

  __device__ std::int64_t position(int i) const {
    return problem.plan.positionOf(batch, head, query(i));
  }
  /// Whether the query exists and is left to this kernel.
  __device__ bool takes(int i) const {
    return query(i) < problem.plan.queries &&
           (!problem.logSums || isFar(problem.logSums[position(i)]));
  }
  __device__ bool takesAny(SharedTiles &tiles) const {
    return !problem.logSums ||
           anyThread(takes(0) || takes(1) || takes(2) || takes(3), tiles);
  }
  /// The keys that `causal` and the margins leave to a query of this kernel.
  __device__ KeySpan keysOf(int i) const {
    if (!takes(i))
      return {0, 0};
    const AttentionPlan &plan = problem.plan;
    KeySpan span = plan.keysInMargins(problem.inputs.mask, batch, query(i));
    std::int64_t end = plan.keysSeenBy(query(i));
    return {span.begin, span.end < end ? span.end : end};
  }
  /// The end of the keys that the tile's queries see.
  __device__ std::int64_t endOfKeys() const {
    const AttentionPlan &plan = problem.plan;
    std::int64_t end = firstQuery + kTile;
    return plan.keysSeenBy((end < plan.queries ? end : plan.queries) - 1);
  }

  /// Computes the scores, -infinity where there is none. Returns false instead
  /// if the mask leaves no probability above 0, given that each query has a
  /// score as large as `reached`.
  __device__ bool compute(const float (&reached)[kEach], SharedTiles &tiles,
                          Patch &scores) const {
    const AttentionPlan &plan = problem.plan;
    Patch added;
    bool matters = false;
    unsigned seen = 0;
#pragma unroll
    for (int i = 0; i < kEach; ++i) {
      const KeySpan span = keysOf(i);
      std::int64_t row = rowAt(plan.mask, batch, head, query(i));
      float hiding = reached[i] > kMaskShows ? kMaskHides : -INFINITY;
#pragma unroll
      for (int j = 0; j < kEach; ++j) {
        float &mask = at(added, i, j);
        const bool sees = key(j) >= span.begin && key(j) < span.end;
        mask = plan.masked && sees
                   ? problem.inputs.mask[row + key(j) * plan.maskKey]
                   : 0.0f;
        seen |= (sees ? 1u : 0u) << (i * kEach + j);
        matters |= sees && !(mask <= hiding);
      }
    }
    if ((plan.masked || plan.hasMargins) && !anyThread(matters, tiles))
      return false;
    dotRows(kOwnsKeys ? k() : q(), kOwnsKeys ? q() : k(), tiles, scores);
#pragma unroll
    for (int n = 0; n < kEach * kEach; ++n) {
      float &score = at(scores, n / kEach, n % kEach);
      score = seen >> n & 1
                  ? fmaf(score, plan.scale, at(added, n / kEach, n % kEach))
                  : -INFINITY;
    }
    return true;
  }

  /// The factors of dropout for query i and the thread's keys.
  __device__ void draw(int i, float (&factors)[kEach]) const {
    const AttentionPlan &plan = problem.plan;
    const DropoutDraw &drawn = problem.inputs.draw;
    unsigned dropped = 0;
    if (plan.ratio > 0.0f) {
      auto index = static_cast<std::uint64_t>(
          rowAt(plan.draws, batch, head, query(i)) + key(0) + drawn.shift);
      // The four keys lie in one or two Philox blocks.
#pragma unroll 1
      for (unsigned n = 0; n < (index % 4 == 0 ? 1u : 2u); ++n) {
        Random4 random = philox(drawn.seed, plan.id, index / 4 + n, drawn.step);
#pragma unroll
        for (unsigned w = 0; w < 4; ++w)
          dropped |= (uniformOf(random.word[w]) < plan.ratio ? 1u : 0u)
                     << (4 * n + w);
      }
      dropped >>= index % 4;
    }
#pragma unroll
    for (int j = 0; j < kEach; ++j)
      factors[j] = dropped >> j & 1 ? 0.0f : plan.kept;
  }
};

/// The tile of queries of a task. The last queries come first: they have the
/// most keys to walk.
__device__ Scores<false> queriesOf(const Problem &problem, std::int64_t task) {
  const AttentionPlan &plan = problem.plan;
  std::int64_t tiles = tilesOf(plan.queries);
  std::int64_t tile = task / problem.slices, head = tile / tiles % plan.heads;
  return {problem,           tile / tiles / plan.heads,          head,
          head / plan.group, (tiles - 1 - tile % tiles) * kTile, 0};
}

//===----------------------------------------------------------------------===//
// The forward pass
//===----------------------------------------------------------------------===//

/// Turns the scores of query i into probabilities that still lack the division
/// by `sum`, and returns the factor by which earlier ones shrink.
__device__ float addToSoftmax(const Scores<false> &tile, int i,
                              float (&scores)[kEach], float &maximum,
                              float &sum) {
  const float before = maximum;
#pragma unroll
  for (int j = 0; j < kEach; ++j)
    maximum = fmaxf(maximum, scores[j]);
  maximum = combineRow(maximum, [](float a, float b) { return fmaxf(a, b); });
  const float shift = maximum == -INFINITY ? 0.0f : maximum;
  const float fading = expf(before - shift);
  float factors[kEach];
  tile.draw(i, factors);
  sum *= fading;
#pragma unroll
  for (int j = 0; j < kEach; ++j) {
    float p = expf(scores[j] - shift);
    sum += p;
    scores[j] = p * factors[j];
  }
  return fading;
}

template <int kParts>
__global__ void attentionKernel(Problem problem, std::int64_t tasks, void *y,
                                float *statistics) {
  __shared__ SharedTiles tiles;
  const AttentionPlan &plan = problem.plan;
  for (std::int64_t task = blockIdx.x; task < tasks; task += gridDim.x) {
    Scores<false> tile = queriesOf(problem, task);
    if (!tile.takesAny(tiles))
      continue;
    const std::int64_t feature = task % problem.slices * kParts * kTile;
    float maxima[kEach] = {-INFINITY, -INFINITY, -INFINITY, -INFINITY};
    float sums[kEach] = {};
    Patch results[kParts] = {};
    for (; tile.firstKey < tile.endOfKeys(); tile.firstKey += kTile) {
      Patch p;
      if (!tile.compute(maxima, tiles, p))
        continue;
#pragma unroll
      for (int i = 0; i < kEach; ++i) {
        float fading = addToSoftmax(tile, i, p[i], maxima[i], sums[i]);
#pragma unroll
        for (int n = 0; n < kParts * kEach; ++n)
          results[n / kEach][i][n % kEach] *= fading;
      }
      addProduct(p, tile.v(), feature, tiles, results);
    }
#pragma unroll
    for (int i = 0; i < kEach; ++i) {
      float sum = combineRow(sums[i], [](float a, float b) { return a + b; });
      if (!tile.takes(i))
        continue;
      storeRow(results, i, sum == 0.0f ? 0.0f : 1.0f / sum,
               tile.queryRows(y, plan.strides.y, plan.valueDepth), feature,
               /*adds=*/false);
      if (feature == 0 && patchColumn() == 0) {
        statistics[2 * tile.position(i)] = sum == 0.0f ? 0.0f : maxima[i];
        statistics[2 * tile.position(i) + 1] = sum == 0.0f ? 0.0f : logf(sum);
      }
    }
  }
}

//===----------------------------------------------------------------------===//
// The backward pass
//===----------------------------------------------------------------------===//

/// means = <dy, y>: the mean of the gradient by a query's probabilities.
__global__ void attentionMeansKernel(Problem problem, AttentionGradients call,
                                     float *means) {
  const AttentionPlan &plan = problem.plan;
  for (std::int64_t i = firstPosition<kWarp>();
       i < plan.batch * plan.heads * plan.queries;
       i += positionStride<kWarp>()) {
    if (problem.logSums && !isFar(problem.logSums[i]))
      continue;
    std::int64_t query = i % plan.queries, head = i / plan.queries % plan.heads;
    std::int64_t batch = i / plan.queries / plan.heads;
    std::int64_t y = rowAt(plan.strides.y, batch, head, query);
    std::int64_t dy = rowAt(plan.gradients.y, batch, head, query);
    float sum = 0.0f;
    for (std::int64_t f = laneIndex<kWarp>(); f < plan.valueDepth; f += kWarp)
      sum += loadElement(plan.type, call.y, y + f) *
             loadElement(plan.type, call.dy, dy + f);
    sum = combineLanes<kWarp>(sum, [](float a, float b) { return a + b; });
    if (laneIndex<kWarp>() == 0)
      means[i] = sum;
  }
}

/// Computes the probabilities after dropout and the gradient by the scores;
/// returns false instead if both are 0.
template <bool kOwnsKeys>
__device__ bool
differentiate(const Scores<kOwnsKeys> &tile, const AttentionGradients &call,
              const float *means, SharedTiles &tiles, Patch &p, Patch &ds) {
  const AttentionPlan &plan = tile.problem.plan;
  float maxima[kEach];
#pragma unroll
  for (int i = 0; i < kEach; ++i)
    maxima[i] = tile.takes(i) ? call.statistics[2 * tile.position(i)] : 0.0f;
  if (!tile.compute(maxima, tiles, p))
    return false;
  Rows dy = tile.queryRows(call.dy, plan.gradients.y, plan.valueDepth);
  dotRows(kOwnsKeys ? tile.v() : dy, kOwnsKeys ? dy : tile.v(), tiles, ds);
#pragma unroll
  for (int i = 0; i < kEach; ++i) {
    bool takes = tile.takes(i);
    float logarithm = takes ? call.statistics[2 * tile.position(i) + 1] : 0.0f;
    float mean = takes ? means[tile.position(i)] : 0.0f;
    float factors[kEach];
    tile.draw(i, factors);
#pragma unroll
    for (int j = 0; j < kEach; ++j) {
      float &score = tile.at(p, i, j), &gradient = tile.at(ds, i, j);
      float probability = expf(score - maxima[i] - logarithm);
      gradient = probability * (gradient * factors[j] - mean);
      score = probability * factors[j];
    }
  }
  return true;
}

template <int kParts>
__global__ void attentionQueryGradKernel(Problem problem, std::int64_t tasks,
                                         AttentionGradients call,
                                         const float *means) {
  __shared__ SharedTiles tiles;
  const AttentionPlan &plan = problem.plan;
  for (std::int64_t task = blockIdx.x; task < tasks; task += gridDim.x) {
    Scores<false> tile = queriesOf(problem, task);
    if (!tile.takesAny(tiles))
      continue;
    const std::int64_t feature = task % problem.slices * kParts * kTile;
    Patch dq[kParts] = {};
    for (; tile.firstKey < tile.endOfKeys(); tile.firstKey += kTile) {
      Patch p, ds;
      if (differentiate(tile, call, means, tiles, p, ds))
        addProduct(ds, tile.k(), feature, tiles, dq);
    }
#pragma unroll
    for (int i = 0; i < kEach; ++i)
      if (tile.takes(i))
        storeRow(dq, i, plan.scale,
                 tile.queryRows(call.dq, plan.gradients.q, plan.depth), feature,
                 /*adds=*/false);
  }
}

template <int kParts>
__global__ void attentionKeyGradKernel(Problem problem, std::int64_t tasks,
                                       AttentionGradients call,
                                       const float *means) {
  __shared__ SharedTiles tiles;
  const AttentionPlan &plan = problem.plan;
  for (std::int64_t task = blockIdx.x; task < tasks; task += gridDim.x) {
    const std::int64_t feature = task % problem.slices * kParts * kTile;
    const std::int64_t owner = task / problem.slices / tilesOf(plan.keys);
    Scores<true> tile = {
        problem, owner / plan.keyHeads,
        0,       owner % plan.keyHeads,
        0,       task / problem.slices % tilesOf(plan.keys) * kTile};
    const std::int64_t blind = tile.firstKey - plan.diagonal;
    const bool adds = problem.logSums != nullptr;
    bool changes = !adds;
    Patch dk[kParts] = {}, dv[kParts] = {};
    for (tile.head = tile.keyHead * plan.group;
         tile.head < (tile.keyHead + 1) * plan.group; ++tile.head)
      for (tile.firstQuery = blind > 0 ? blind : 0;
           tile.firstQuery < plan.queries; tile.firstQuery += kTile) {
        Patch p, ds;
        if (!differentiate(tile, call, means, tiles, p, ds))
          continue;
        changes = true;
        addProduct(p,
                   tile.queryRows(call.dy, plan.gradients.y, plan.valueDepth),
                   feature, tiles, dv);
        addProduct(ds, tile.q(), feature, tiles, dk);
      }
    if (!changes)
      continue;
#pragma unroll
    for (int j = 0; j < kEach; ++j) {
      storeRow(dk, j, plan.scale,
               tile.keyRows(call.dk, plan.gradients.k, plan.depth), feature,
               adds);
      storeRow(dv, j, 1.0f,
               tile.keyRows(call.dv, plan.gradients.v, plan.valueDepth),
               feature, adds);
    }
  }
}

/// Launches the kernel for 64 or for 128 features on `tiles` tiles of results
/// that have `depth` features.
template <typename Kernel, typename... Arguments>
void launchTiles(Kernel narrow, Kernel wide, std::int64_t tiles,
                 std::int64_t depth, Stream &stream, Problem problem,
                 const Arguments &...arguments) {
  problem.slices = std::max<std::int64_t>(1, tilesOf(depth, 2 * kTile));
  std::int64_t tasks = tiles * problem.slices;
  cuda::launch(depth <= kTile ? narrow : wide, cuda::blocksFor(tasks, 1),
               kBlockThreads, 0, stream, problem, tasks, arguments...);
}

} // namespace

void kernels::attendInBlocks(Stream &stream, const AttentionPlan &plan,
                             const AttentionInputs &inputs, void *y,
                             float *statistics, const float *logSums) {
  launchTiles(attentionKernel<1>, attentionKernel<2>,
              plan.batch * plan.heads * tilesOf(plan.queries), plan.valueDepth,
              stream, {plan, inputs, logSums, 1}, y, statistics);
}

void kernels::differentiateInBlocks(Stream &stream, const AttentionPlan &plan,
                                    const AttentionInputs &inputs,
                                    const AttentionGradients &call,
                                    float *means, const float *logSums) {
  const Problem problem = {plan, inputs, logSums, 1};
  cuda::launch(attentionMeansKernel,
               cuda::blocksFor(plan.batch * plan.heads * plan.queries * kWarp),
               cuda::kThreads, 0, stream, problem, call, means);
  launchTiles(attentionQueryGradKernel<1>, attentionQueryGradKernel<2>,
              plan.batch * plan.heads * tilesOf(plan.queries), plan.depth,
              stream, problem, call, means);
  launchTiles(attentionKeyGradKernel<1>, attentionKeyGradKernel<2>,
              plan.batch * plan.keyHeads * tilesOf(plan.keys),
              std::max(plan.depth, plan.valueDepth), stream, problem, call,
              means);
}
