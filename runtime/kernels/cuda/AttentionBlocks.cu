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
// computes the scores. For the gradient of a bias a block owns one tile of it
// and walks the samples and heads that share it.
//
//===----------------------------------------------------------------------===//

#include "AttentionBlocks.h"

#include "AttentionTiles.h"

#include <algorithm>
#include <cmath>

using namespace partita;
using namespace partita::kernels;
using namespace partita::kernels::blocked;

namespace {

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

  __device__ bool takes(std::int64_t position) const {
    return !logSums || isFar(logSums[position]);
  }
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
    return query(i) < problem.plan.queries && problem.takes(position(i));
  }
  __device__ bool takesAny(SharedTiles &tiles) const {
    return !problem.logSums ||
           anyThread(takes(0) || takes(1) || takes(2) || takes(3), tiles);
  }
  /// The best score of each query, as the forward pass found it.
  __device__ void readMaxima(const float *statistics,
                             float (&maxima)[kEach]) const {
#pragma unroll
    for (int i = 0; i < kEach; ++i)
      maxima[i] = takes(i) ? statistics[2 * position(i)] : 0.0f;
  }
  /// Whether any query of the tile attends to all keys.
  __device__ bool anyLeavesBand(const float (&maxima)[kEach],
                                SharedTiles &tiles) const {
    bool leaves = false;
#pragma unroll
    for (int i = 0; i < kEach; ++i)
      leaves |= takes(i) && problem.plan.leavesBand(maxima[i]);
    return problem.plan.mayLeaveBand() && anyThread(leaves, tiles);
  }
  /// The keys that the band and the margins leave to the tile's queries, from a
  /// multiple of kTile on.
  __device__ KeySpan keysToWalk(SharedTiles &tiles) const {
    const AttentionPlan &plan = problem.plan;
    std::int64_t end = firstQuery + kTile;
    KeySpan all = {
        plan.bandOf(firstQuery).begin,
        plan.keysSeenBy((end < plan.queries ? end : plan.queries) - 1)};
    if (plan.hasMargins) {
      all = {0, 0};
#pragma unroll
      for (int i = 0; i < kEach; ++i)
        if (takes(i))
          all = hullOf(all, plan.keysOf(problem.inputs.mask, batch, query(i)));
      all = hullOfThreads(all, tiles);
    }
    if (all.begin >= all.end)
      return {0, 0};
    return {all.begin / kTile * kTile, all.end};
  }

  /// Computes the scores, -infinity where there is none, and the derivatives of
  /// their cap. Returns false instead if no probability is above 0, given that
  /// each query has a score as large as `reached`.
  __device__ bool compute(const float (&reached)[kEach], SharedTiles &tiles,
                          Patch &scores, Patch &slopes) const {
    const AttentionPlan &plan = problem.plan;
    const AttentionInputs &inputs = problem.inputs;
    Patch added;
    bool matters = false;
    unsigned seen = 0;
#pragma unroll
    for (int i = 0; i < kEach; ++i) {
      const bool isTaken = takes(i);
      const KeySpan span =
          isTaken ? plan.keysOf(problem.inputs.mask, batch, query(i))
                  : KeySpan{0, 0};
      std::int64_t row = plan.maskRowOf(batch, head, query(i));
      std::int64_t biasRow = rowAt(plan.bias, batch, head, query(i));
      float hiding = reached[i] > kMaskShows ? kMaskHides : -INFINITY;
#pragma unroll
      for (int j = 0; j < kEach; ++j) {
        float &term = at(added, i, j);
        const bool isInside = key(j) >= span.begin && key(j) < span.end;
        const bool sees =
            isInside || (plan.mayLeaveBand() && isTaken && key(j) < plan.keys);
        term = !isInside     ? plan.outside
               : plan.masked ? inputs.mask[row + key(j) * plan.maskKey]
                             : 0.0f;
        if (plan.biased && sees)
          term += inputs.bias[biasRow + key(j)];
        seen |= (sees ? 1u : 0u) << (i * kEach + j);
        matters |= sees && !(term <= hiding);
      }
    }
    if ((plan.masked || plan.hasMargins || plan.mayLeaveBand() ||
         problem.logSums) &&
        !anyThread(matters, tiles))
      return false;
    dotRows(kOwnsKeys ? k() : q(), kOwnsKeys ? q() : k(), tiles, scores);
#pragma unroll
    for (int n = 0; n < kEach * kEach; ++n) {
      const int i = n / kEach, j = n % kEach;
      float &score = at(scores, i, j), factor = plan.scale;
      at(slopes, i, j) = 1.0f;
      if (plan.softcap > 0.0f) {
        score = tanhf(score * plan.scale / plan.softcap);
        factor = plan.softcap;
        at(slopes, i, j) = 1.0f - score * score;
      }
      score = seen >> n & 1 ? fmaf(score, factor, at(added, i, j)) : -INFINITY;
    }
    return true;
  }

  /// The factors of dropout for query i and the thread's keys.
  __device__ void draw(int i, float (&factors)[kEach]) const {
    drawFactors(problem.plan, problem.inputs.draw,
                rowAt(problem.plan.draws, batch, head, query(i)) + key(0),
                factors);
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
    // The tiles outside the band come last, if a query needs them at all.
    const KeySpan band = tile.keysToWalk(tiles);
    const std::int64_t inBand = tilesOf(band.end - band.begin);
    for (std::int64_t step = 0; step < tilesOf(plan.keys); ++step) {
      if (step == inBand && !tile.anyLeavesBand(maxima, tiles))
        break;
      tile.firstKey = (band.begin / kTile + step) % tilesOf(plan.keys) * kTile;
      Patch p, slopes;
      if (!tile.compute(maxima, tiles, p, slopes))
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
    if (!problem.takes(i))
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

/// Computes the probabilities after dropout and the gradient by the scores
/// before their cap or, with `kOfBias`, by the bias. Returns false instead if
/// both are 0.
template <bool kOfBias, bool kOwnsKeys>
__device__ bool
differentiate(const Scores<kOwnsKeys> &tile, const AttentionGradients &call,
              const float *means, SharedTiles &tiles, Patch &p, Patch &ds) {
  const AttentionPlan &plan = tile.problem.plan;
  float maxima[kEach];
  tile.readMaxima(call.statistics, maxima);
  Patch slopes;
  if (!tile.compute(maxima, tiles, p, slopes))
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
      if (!kOfBias)
        gradient *= tile.at(slopes, i, j);
      else if (plan.maskReplacesBias && maxima[i] <= kMaskShows)
        gradient = 0.0f;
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
    float maxima[kEach];
    tile.readMaxima(call.statistics, maxima);
    const KeySpan keys = tile.anyLeavesBand(maxima, tiles)
                             ? KeySpan{0, plan.keys}
                             : tile.keysToWalk(tiles);
    for (tile.firstKey = keys.begin; tile.firstKey < keys.end;
         tile.firstKey += kTile) {
      Patch p, ds;
      if (differentiate</*kOfBias=*/false>(tile, call, means, tiles, p, ds))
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

/// The span of the queries of the tile's head that are left to this kernel and
/// may attend to one of its keys. Where that depends on data, the threads read
/// it for all queries at once, which takes two barriers instead of two a tile.
__device__ KeySpan queriesToWalk(const Scores<true> &tile,
                                 const float *statistics, SharedTiles &tiles) {
  const Problem &problem = tile.problem;
  const AttentionPlan &plan = problem.plan;
  const std::int64_t endKey = tile.firstKey + kTile;
  KeySpan band = {tile.firstKey - plan.diagonal, endKey - plan.windowStart};
  if (band.begin < 0 || plan.mayLeaveBand())
    band.begin = 0;
  if (band.end > plan.queries || plan.mayLeaveBand())
    band.end = plan.queries;
  if (!problem.logSums && !plan.hasMargins && !plan.mayLeaveBand())
    return band;
  KeySpan found = {0, 0};
  for (std::int64_t i = band.begin + threadIdx.x; i < band.end;
       i += kBlockThreads) {
    const std::int64_t position = plan.positionOf(tile.batch, tile.head, i);
    if (!problem.takes(position))
      continue;
    const KeySpan keys = plan.keysOf(problem.inputs.mask, tile.batch, i);
    if ((keys.begin < endKey && keys.end > tile.firstKey) ||
        plan.leavesBand(statistics[2 * position]))
      found = hullOf(found, {i, i + 1});
  }
  return hullOfThreads(found, tiles);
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
    const bool adds = problem.logSums != nullptr;
    bool changes = !adds;
    Patch dk[kParts] = {}, dv[kParts] = {};
    for (tile.head = tile.keyHead * plan.group;
         tile.head < (tile.keyHead + 1) * plan.group; ++tile.head) {
      const KeySpan queries = queriesToWalk(tile, call.statistics, tiles);
      for (tile.firstQuery = queries.begin; tile.firstQuery < queries.end;
           tile.firstQuery += kTile) {
        Patch p, ds;
        if (!differentiate</*kOfBias=*/false>(tile, call, means, tiles, p, ds))
          continue;
        changes = true;
        addProduct(p,
                   tile.queryRows(call.dy, plan.gradients.y, plan.valueDepth),
                   feature, tiles, dv);
        addProduct(ds, tile.q(), feature, tiles, dk);
      }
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

//===----------------------------------------------------------------------===//
// The gradient of a bias
//===----------------------------------------------------------------------===//

/// How many pairs of a sample and a head share an element of the bias.
PARTITA_HOST_DEVICE std::int64_t sharersOf(const AttentionPlan &plan) {
  return (plan.biasBatch == 1 ? plan.batch : 1) *
         (plan.biasHeads == 1 ? plan.heads : 1);
}

PARTITA_HOST_DEVICE std::int64_t biasElementsOf(const AttentionPlan &plan) {
  return plan.biasBatch * plan.biasHeads * plan.queries * plan.keys;
}

PARTITA_HOST_DEVICE std::int64_t biasTilesOf(const AttentionPlan &plan) {
  return plan.biasBatch * plan.biasHeads * tilesOf(plan.queries) *
         tilesOf(plan.keys);
}

/// Into how many runs the sharers are cut, so that a small bias keeps a GPU
/// busy. It depends on the sizes alone, and so does the order of the sums.
std::int64_t runsOf(const AttentionPlan &plan) {
  constexpr std::int64_t kTasks = 512;
  std::int64_t wanted = kTasks / std::max<std::int64_t>(1, biasTilesOf(plan));
  return std::max<std::int64_t>(1, std::min(wanted, sharersOf(plan)));
}

/// Writes or adds the sum of each run to `sums`, which are as many biases.
__global__ void attentionBiasGradKernel(Problem problem, std::int64_t runs,
                                        AttentionGradients call,
                                        const float *means, float *sums,
                                        bool adds) {
  __shared__ SharedTiles tiles;
  const AttentionPlan &plan = problem.plan;
  const std::int64_t across = tilesOf(plan.keys), down = tilesOf(plan.queries);
  const std::int64_t heads = plan.biasHeads == 1 ? plan.heads : 1;
  for (std::int64_t task = blockIdx.x; task < runs * biasTilesOf(plan);
       task += gridDim.x) {
    const std::int64_t run = task % runs, place = task / runs;
    const std::int64_t b = place / across / down / plan.biasHeads;
    const std::int64_t head = place / across / down % plan.biasHeads;
    Scores<false> tile = {problem,
                          0,
                          0,
                          0,
                          place / across % down * kTile,
                          place % across * kTile};
    const bool isOutside =
        !plan.mayLeaveBand() &&
        (tile.firstKey >= plan.keysSeenBy(tile.firstQuery + kTile - 1) ||
         tile.firstKey + kTile <= plan.bandOf(tile.firstQuery).begin);
    Patch total = {};
    for (std::int64_t n = sharersOf(plan) * run / runs;
         !isOutside && n < sharersOf(plan) * (run + 1) / runs; ++n) {
      tile.batch = b + n / heads;
      tile.head = head + n % heads;
      tile.keyHead = tile.head / plan.group;
      Patch p, ds;
      if (!differentiate</*kOfBias=*/true>(tile, call, means, tiles, p, ds))
        continue;
#pragma unroll
      for (int e = 0; e < kEach * kEach; ++e)
        total[e / kEach][e % kEach] += ds[e / kEach][e % kEach];
    }
#pragma unroll
    for (int e = 0; e < kEach * kEach; ++e) {
      const std::int64_t query = tile.query(e / kEach),
                         key = tile.key(e % kEach);
      if (query >= plan.queries || key >= plan.keys)
        continue;
      float &to = sums[run * biasElementsOf(plan) +
                       rowAt(plan.bias, b, head, query) + key];
      to = (adds ? to : 0.0f) + total[e / kEach][e % kEach];
    }
  }
}

__global__ void addRunsKernel(const float *sums, std::int64_t runs,
                              std::int64_t count, bool adds, float *dbias) {
  for (std::int64_t i = cuda::firstIndex(); i < count;
       i += cuda::indexStride()) {
    float total = adds ? dbias[i] : 0.0f;
    for (std::int64_t run = 0; run < runs; ++run)
      total += sums[run * count + i];
    dbias[i] = total;
  }
}

void differentiateBias(Stream &stream, const Problem &problem,
                       const AttentionGradients &call, float *means) {
  const AttentionPlan &plan = problem.plan;
  const std::int64_t runs = runsOf(plan), count = biasElementsOf(plan);
  const bool adds = problem.logSums != nullptr;
  float *sums = means + plan.batch * plan.heads * plan.queries;
  cuda::launch(attentionBiasGradKernel,
               cuda::blocksFor(runs * biasTilesOf(plan), 1), kBlockThreads, 0,
               stream, problem, runs, call, means,
               runs == 1 ? call.dbias : sums, adds && runs == 1);
  if (runs > 1)
    cuda::launch(addRunsKernel, cuda::blocksFor(count), cuda::kThreads, 0,
                 stream, sums, runs, count, adds, call.dbias);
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

std::int64_t kernels::blockedGradientFloats(const AttentionPlan &plan) {
  std::int64_t runs = plan.trainsBias ? runsOf(plan) : 1;
  return plan.batch * plan.heads * plan.queries +
         (runs > 1 ? runs * biasElementsOf(plan) : 0);
}

void kernels::findMeans(Stream &stream, const AttentionPlan &plan,
                        const AttentionGradients &call, float *means,
                        const float *logSums) {
  cuda::launch(attentionMeansKernel,
               cuda::blocksFor(plan.batch * plan.heads * plan.queries * kWarp),
               cuda::kThreads, 0, stream, Problem{plan, {}, logSums, 1}, call,
               means);
}

void kernels::differentiateInBlocks(Stream &stream, const AttentionPlan &plan,
                                    const AttentionInputs &inputs,
                                    const AttentionGradients &call,
                                    float *means, const float *logSums) {
  const Problem problem = {plan, inputs, logSums, 1};
  findMeans(stream, plan, call, means, logSums);
  launchTiles(attentionQueryGradKernel<1>, attentionQueryGradKernel<2>,
              plan.batch * plan.heads * tilesOf(plan.queries), plan.depth,
              stream, problem, call, means);
  launchTiles(attentionKeyGradKernel<1>, attentionKeyGradKernel<2>,
              plan.batch * plan.keyHeads * tilesOf(plan.keys),
              std::max(plan.depth, plan.valueDepth), stream, problem, call,
              means);
  if (plan.trainsBias)
    differentiateBias(stream, problem, call, means);
}
