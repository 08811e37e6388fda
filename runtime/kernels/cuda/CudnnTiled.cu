//===- CudnnTiled.cu - cuDNN over the tiles of long or packed rows --------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// As in ring attention, each tile of queries by keys is an attention of its
// own. Forward results are merged by their statistics. Given the result and the
// statistics of the whole row, a tile's backward pass yields terms of the
// gradients, which are added in fp32 and in a fixed order.
//
// Packed samples become a bias of each tile. A kernel also gives cuDNN lengths
// that end at the last query and key that see each other, so a tile between two
// samples shrinks to one score without the host knowing.
//
//===----------------------------------------------------------------------===//

#include "AttentionRows.h"
#include "CudnnPass.h"
#include "Fill.h"
#include "Lanes.h"
#include "Packs.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <tuple>
#include <vector>

using namespace partita;
using namespace partita::kernels;

namespace {

/// Some heads of some samples.
struct CudnnTile {
  RowBlock queries;
  KeySpan keys;
  bool isCausal;

  /// Returns the keys of the tile that a query sees.
  __device__ KeySpan keysOf(const AttentionPlan &plan, const float *margins,
                            std::int64_t sample, std::int64_t query) const {
    return plan.keysOf(margins, sample, query).within(keys);
  }
  /// Tiles of one kind share a graph.
  using Kind = std::tuple<std::int64_t, std::int64_t, bool>;
  Kind kind() const { return {queries.rows, keys.size(), isCausal}; }
};

/// A block of one warp takes each sample. cuDNN takes no length of 0.
__global__ void tileLengthsKernel(AttentionPlan plan, const float *margins,
                                  CudnnTile tile, std::int32_t *queryLengths,
                                  std::int32_t *keyLengths) {
  auto larger = [](int a, int b) { return a > b ? a : b; };
  const RowIndex &first = tile.queries.first;
  int queries = 1, keys = 1;
  for (int i = laneIndex<kWarp>(); i < tile.queries.rows; i += kWarp) {
    const KeySpan seen =
        tile.keysOf(plan, margins, first.sample + blockIdx.x, first.row + i);
    if (seen.size() <= 0)
      continue;
    queries = i + 1;
    keys = larger(keys, int(seen.end - tile.keys.begin));
  }
  queries = combineLanes<kWarp>(queries, larger);
  keys = combineLanes<kWarp>(keys, larger);
  if (laneIndex<kWarp>() == 0) {
    queryLengths[blockIdx.x] = queries;
    keyLengths[blockIdx.x] = keys;
  }
}

__global__ void tileBiasKernel(AttentionPlan plan, const float *margins,
                               CudnnTile tile, Packs bias) {
  const RowIndex &first = tile.queries.first;
  const std::int64_t rows = tile.queries.rows;
  for (std::int64_t i = firstPosition<kWarp>(); i < tile.queries.samples * rows;
       i += positionStride<kWarp>()) {
    const KeySpan seen = tile.keysOf(plan, margins, first.sample + i / rows,
                                     first.row + i % rows);
    for (std::int64_t j = laneIndex<kWarp>(); j < tile.keys.size(); j += kWarp)
      bias.store<1>(i * tile.keys.size() + j,
                    {{seen.holds(tile.keys.begin + j) ? 0.0f : -kLargestBias}});
  }
}

/// Adds the results of a tile to `sums`, each as one value whose score is the
/// logarithm of the tile's sum.
__global__ void mergeTileKernel(AttentionPlan plan, const float *margins,
                                CudnnTile tile, Packs results,
                                const float *logSums, float *sums,
                                float *statistics) {
  const bool isFirst = tile.keys.begin == 0;
  for (std::int64_t i = firstPosition<kWarp>(); i < tile.queries.count();
       i += positionStride<kWarp>()) {
    const RowIndex query = tile.queries[i];
    float *two = statistics + 2 * positionOf(plan, query);
    float maximum = isFirst ? -INFINITY : two[0], sum = isFirst ? 0.0f : two[1];
    if (tile.keysOf(plan, margins, query.sample, query.row).size() > 0) {
      const float before = maximum;
      maximum = fmaxf(before, logSums[i]);
      const float fading = expf(before - maximum),
                  weight = expf(logSums[i] - maximum);
      sum = sum * fading + weight;
      for (std::int64_t at = i * plan.valueDepth + laneIndex<kWarp>();
           at < (i + 1) * plan.valueDepth; at += kWarp)
        sums[at] = sums[at] * fading + weight * results.load<1>(at).at[0];
    }
    __syncwarp();
    if (laneIndex<kWarp>() == 0) {
      two[0] = maximum;
      two[1] = sum;
    }
  }
}

__global__ void blockLogSumsKernel(AttentionPlan plan, RowBlock queries,
                                   const float *statistics, float *logSums) {
  for (std::int64_t i = cuda::firstIndex(); i < queries.count();
       i += cuda::indexStride())
    logSums[i] = logSumOf(statistics, positionOf(plan, queries[i]));
}

class TiledPass final : public CudnnPass {
public:
  TiledPass(const AttentionPlan &plan, AttentionPass pass,
            const CudnnChoice &choice)
      : CudnnPass(plan, pass, choice) {}

  bool leavesQueries() const override { return false; }

  void forward(Stream &stream, const AttentionInputs &in, void *y,
               float *statistics, float * /*logSums*/,
               char *workspace) const override {
    for (const RowBlock &keys : calls())
      for (const RowBlock &queries : blocksOf(keys)) {
        const HeadRows sums =
            newSums(stream, workspace + sumsAt[0], queries, plan.valueDepth);
        for (const CudnnTile &tile : tilesOf(queries)) {
          CudnnOperands operands = prepare(stream, in, tile, workspace);
          operands.y = workspace + termsAt[0];
          graphs.at(tile.kind())->run(stream, operands, workspace + libraryAt);
          cuda::launch(
              mergeTileKernel, cuda::blocksFor(queries.count() * kWarp),
              cuda::kThreads, 0, stream, plan, in.mask, tile,
              Packs(operands.y, plan.type), operands.logSums,
              reinterpret_cast<float *>(workspace + sumsAt[0]), statistics);
        }
        finishSoftmax(stream, plan, queries, sums, y, statistics,
                      /*logSums=*/nullptr);
      }
  }

  void backward(Stream &stream, const AttentionInputs &in,
                const AttentionGradients &call, float * /*logSums*/,
                char *workspace) const override {
    for (const RowBlock &keys : calls()) {
      const HeadRows dk =
          newSums(stream, workspace + sumsAt[1], keys, plan.depth);
      const HeadRows dv =
          newSums(stream, workspace + sumsAt[2], keys, plan.valueDepth);
      for (const RowBlock &queries : blocksOf(keys)) {
        const HeadRows dq =
            newSums(stream, workspace + sumsAt[0], queries, plan.depth);
        cuda::launch(blockLogSumsKernel, cuda::blocksFor(queries.count()),
                     cuda::kThreads, 0, stream, plan, queries, call.statistics,
                     reinterpret_cast<float *>(workspace + logSumsAt));
        for (const CudnnTile &tile : tilesOf(queries)) {
          CudnnOperands operands = prepare(stream, in, tile, workspace);
          operands.y = addressOf(call.y, plan.strides.y, queries);
          operands.dy = addressOf(call.dy, plan.gradients.y, queries);
          operands.dq = workspace + termsAt[0];
          operands.dk = workspace + termsAt[1];
          operands.dv = workspace + termsAt[2];
          graphs.at(tile.kind())->run(stream, operands, workspace + libraryAt);
          addTerms(stream, queries, operands.dq, dq, operands.queryLengths);
          addTerms(stream, keyBlockOf(tile), operands.dk, dk,
                   operands.keyLengths);
          addTerms(stream, keyBlockOf(tile), operands.dv, dv,
                   operands.keyLengths);
        }
        copyRows(stream, queries, plan.depth, dq,
                 {call.dq, plan.type, plan.gradients.q});
      }
      copyRows(stream, keys, plan.depth, dk,
               {call.dk, plan.type, plan.gradients.k});
      copyRows(stream, keys, plan.valueDepth, dv,
               {call.dv, plan.type, plan.gradients.v});
    }
  }

private:
  std::string build(const CudnnGpu &gpu) override {
    std::size_t libraryBytes = 0;
    for (const RowBlock &queries : blocksOf(calls().front()))
      for (const CudnnTile &tile : tilesOf(queries)) {
        std::unique_ptr<CudnnAttention> &graph = graphs[tile.kind()];
        std::string obstacle;
        if (!graph)
          graph = CudnnAttention::make(gpu, callOf(tile), obstacle);
        if (!graph)
          return obstacle;
        libraryBytes = std::max(libraryBytes, graph->workspaceBytes());
      }
    const std::int64_t side = choice.tileSide,
                       keyHeads = choice.batch * choice.keyHeads,
                       heads = keyHeads * plan.group;
    auto reserveResult = [&](int i, std::int64_t rows, std::int64_t features) {
      termsAt[i] = reserve(side * features * sizeOf(plan.type));
      sumsAt[i] = reserve(rows * features * sizeof(float));
    };
    if (pass == AttentionPass::forward) {
      reserveResult(0, side, heads * plan.valueDepth);
    } else {
      reserveResult(0, side, heads * plan.depth);
      reserveResult(1, plan.keys, keyHeads * plan.depth);
      reserveResult(2, plan.keys, keyHeads * plan.valueDepth);
    }
    logSumsAt = reserve(heads * side * sizeof(float));
    biasAt = reserve(choice.batch * side * side * choice.biasBytes);
    for (std::size_t &at : lengthsAt)
      at = reserve(choice.batch * sizeof(std::int32_t));
    libraryAt = reserve(libraryBytes);
    return "";
  }

  CudnnCall callOf(const CudnnTile &tile) const {
    CudnnCall call = plainCall();
    call.queries = tile.queries.rows;
    call.keys = tile.keys.size();
    call.rightBound = tile.isCausal ? std::optional(0) : std::nullopt;
    if (pass == AttentionPass::forward)
      call.strides.y = tile.queries.stridesOfCopy(plan.valueDepth);
    call.gradients.q = tile.queries.stridesOfCopy(plan.depth);
    call.gradients.k = keyBlockOf(tile).stridesOfCopy(plan.depth);
    call.gradients.v = keyBlockOf(tile).stridesOfCopy(plan.valueDepth);
    call.hasLengths = plan.hasMargins;
    if (plan.hasMargins)
      call.bias = {choice.batch, 1, call.queries, call.keys};
    return call;
  }

  /// Returns all keys of the heads that each call takes.
  std::vector<RowBlock> calls() const {
    std::vector<RowBlock> all;
    for (std::int64_t b = 0; b < plan.batch; b += choice.batch)
      for (std::int64_t g = 0; g < plan.keyHeads; g += choice.keyHeads)
        all.push_back({{b, g, 0}, choice.batch, choice.keyHeads, plan.keys});
    return all;
  }

  std::vector<RowBlock> blocksOf(const RowBlock &keys) const {
    std::vector<RowBlock> all;
    for (std::int64_t i = 0; i < plan.queries; i += choice.tileSide)
      all.push_back({{keys.first.sample, keys.first.head * plan.group, i},
                     keys.samples,
                     keys.heads * plan.group,
                     std::min(choice.tileSide, plan.queries - i)});
    return all;
  }

  std::vector<CudnnTile> tilesOf(const RowBlock &queries) const {
    const TileRow row(problemOf(plan), choice.tileSide, queries.first.row);
    std::vector<CudnnTile> all;
    for (std::int64_t j = 0; j < row.plainKeys; j += choice.tileSide)
      all.push_back({queries,
                     {j, std::min(j + choice.tileSide, row.plainKeys)},
                     /*isCausal=*/false});
    if (row.diagonalKeys > 0)
      all.push_back({queries,
                     {row.plainKeys, row.plainKeys + row.diagonalKeys},
                     /*isCausal=*/true});
    return all;
  }

  RowBlock keyBlockOf(const CudnnTile &tile) const {
    const RowIndex &query = tile.queries.first;
    return {{query.sample, query.head / plan.group, tile.keys.begin},
            choice.batch,
            choice.keyHeads,
            tile.keys.size()};
  }

  void *addressOf(const void *tensor, const HeadStrides &strides,
                  const RowBlock &block) const {
    return HeadRows{tensor, plan.type, strides}.addressOf(block.first);
  }

  /// Queues the lengths and the bias of a tile, and returns the operands that
  /// both passes have.
  CudnnOperands prepare(Stream &stream, const AttentionInputs &in,
                        const CudnnTile &tile, char *workspace) const {
    CudnnOperands operands;
    operands.q = addressOf(in.q, plan.strides.q, tile.queries);
    operands.k = addressOf(in.k, plan.strides.k, keyBlockOf(tile));
    operands.v = addressOf(in.v, plan.strides.v, keyBlockOf(tile));
    operands.logSums = reinterpret_cast<float *>(workspace + logSumsAt);
    if (!plan.hasMargins)
      return operands;
    auto *queries = reinterpret_cast<std::int32_t *>(workspace + lengthsAt[0]);
    auto *keys = reinterpret_cast<std::int32_t *>(workspace + lengthsAt[1]);
    operands.queryLengths = queries;
    operands.keyLengths = keys;
    operands.bias = workspace + biasAt;
    cuda::launch(tileLengthsKernel, unsigned(choice.batch), kWarp, 0, stream,
                 plan, in.mask, tile, queries, keys);
    cuda::launch(tileBiasKernel,
                 cuda::blocksFor(choice.batch * tile.queries.rows * kWarp),
                 cuda::kThreads, 0, stream, plan, in.mask, tile,
                 Packs(operands.bias, plan.type));
    return operands;
  }

  static HeadRows newSums(Stream &stream, void *memory, const RowBlock &block,
                          std::int64_t features) {
    fill(stream, 0.0f, static_cast<float *>(memory), block.count() * features);
    return {memory, DType::f32, block.stridesOfCopy(features)};
  }

  void addTerms(Stream &stream, const RowBlock &block, const void *terms,
                const HeadRows &sums, const std::int32_t *lengths) const {
    const std::int64_t features = sums.strides.row;
    addRows(stream, block, features,
            {terms, plan.type, block.stridesOfCopy(features)}, sums, lengths);
  }

  std::map<CudnnTile::Kind, std::unique_ptr<CudnnAttention>> graphs;
  /// Offsets in the workspace. The results are y, or else dq, dk and dv.
  std::size_t termsAt[3] = {}, sumsAt[3] = {};
  std::size_t logSumsAt = 0, biasAt = 0, lengthsAt[2] = {}, libraryAt = 0;
};

} // namespace

std::unique_ptr<CudnnPass> kernels::tiledPass(const AttentionPlan &plan,
                                              AttentionPass pass,
                                              const CudnnChoice &choice) {
  return std::make_unique<TiledPass>(plan, pass, choice);
}
