//===- Recurrent.cpp - LSTM, GRU and RNN ----------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The weights are packed once for all time steps. With a library's matmul,
// packing them in each step would take longer than the few rows' products.
//
//===----------------------------------------------------------------------===//

#include "../RecurrentCells.h"
#include "KernelState.h"
#include "Tiles.h"

using namespace partita;
using namespace partita::kernels;

namespace {

/// The columns of a tile of weights.
constexpr std::int64_t kColumns = 64;

/// The matmul of each time step: [batch, depth] times w^T in the forward pass,
/// and times w in the backward pass. The workspace holds the right factor as
/// tiles [depth, kColumns], and behind them the product.
struct RecurrentState final : Kernel::State {
  RecurrentState(const char *kernel, const RecurrentSizes &sizes, bool isGrad)
      : plan(kernel, sizes, /*hasF16=*/false), factors(sizes.factors),
        isGrad(isGrad), depth(isGrad ? plan.width : plan.hidden),
        columns(isGrad ? plan.hidden : plan.width),
        tiles(piecesOf(columns, kColumns)),
        tileSize(wholeVectors(depth) * kColumns) {
    workspace =
        (tiles * tileSize + plan.batch * wholeVectors(columns)) * sizeof(float);
  }

  float *space() const {
    return static_cast<float *>(kernels::workspace(workspace));
  }
  Tile product() const {
    return {space() + tiles * tileSize, wholeVectors(columns)};
  }

  /// Calls visit(tile, its first column, its columns) on several threads.
  template <typename Visit> void forEachTile(const Visit &visit) const {
    float *first = space();
    parallelFor(tiles, tileSize,
                [&](std::int64_t begin, std::int64_t end, int) {
                  for (std::int64_t i = begin; i < end; ++i)
                    visit(Tile{first + i * tileSize, kColumns}, i * kColumns,
                          std::min(kColumns, columns - i * kColumns));
                });
  }

  void pack(const void *w) const {
    forEachTile([&](Tile tile, std::int64_t first, std::int64_t count) {
      if (isGrad)
        return readRows(w, {factors, first, columns, depth, count}, 1.0f, tile);
      alignas(64) float square[kColumns * kColumns] = {};
      for (std::int64_t l = 0; l < depth; l += kColumns) {
        std::int64_t length = std::min(kColumns, depth - l);
        readRows(w, {factors, first * depth + l, depth, count, length}, 1.0f,
                 {square, kColumns});
        transpose({square, kColumns}, tile.from(l, 0), count, length);
      }
    });
  }

  /// Writes `product()`. The rows of `a` lie `stride` apart.
  void multiplyBy(const float *a, std::int64_t stride) const {
    const Tile result = product();
    forEachTile([&](Tile tile, std::int64_t first, std::int64_t count) {
      // A square of weights stays in the first cache for all samples.
      for (std::int64_t l = 0; l < depth; l += kColumns)
        multiply({a + l, stride, 1}, tile.from(l, 0), result.from(0, first),
                 plan.batch, count, std::min(kColumns, depth - l),
                 /*adds=*/l > 0);
    });
  }

  /// Copies a state, which is 0 if `from` is null. `to` may be null.
  void start(const float *from, float *to) const {
    if (to && from)
      std::copy_n(from, plan.batch * plan.hidden, to);
    else if (to)
      std::fill_n(to, plan.batch * plan.hidden, 0.0f);
  }

  RecurrentPlan plan;
  DType factors;
  bool isGrad;
  std::int64_t depth, columns, tiles, tileSize;
};

/// to += from, unless that is null.
void addRow(const float *from, float *to, std::int64_t count) {
  for (std::int64_t j = 0; from && j < count; ++j)
    to[j] += from[j];
}

template <Cell kCell, typename Step>
void advanceSample(const Step step, std::int64_t b) {
#pragma omp simd
  for (std::int64_t j = 0; j < step.plan.hidden; ++j)
    step.template advance<kCell>(b, j);
}

/// Takes a step for all samples; prepare(b) comes first for those that have not
/// ended.
template <typename Step, typename Prepare>
void advanceAll(const Step &step, const Prepare &prepare) {
  const RecurrentPlan &plan = step.plan;
  parallelFor(plan.batch, plan.savedWidth,
              [&](std::int64_t begin, std::int64_t end, int) {
                for (std::int64_t b = begin; b < end; ++b) {
                  if (step.hasEnded(b)) {
                    for (std::int64_t j = 0; j < plan.hidden; ++j)
                      step.skip(b, j);
                    continue;
                  }
                  prepare(b);
                  plan.withCell([&](auto kind) {
                    advanceSample<decltype(kind)::value>(step, b);
                  });
                }
              });
}

} // namespace

Recurrent::Recurrent(Device &, const RecurrentSizes &sizes)
    : Kernel(reserved(std::make_unique<RecurrentState>("recurrent", sizes,
                                                       /*isGrad=*/false))) {}

void Recurrent::operator()(Stream &stream, const void *w, const float *x,
                           const float *bias, const float *hidden,
                           const float *cell, const std::int64_t *lengths,
                           float *y, float *previous, float *saved,
                           float *lastHidden, float *lastCell) const {
  const auto &layer = as<RecurrentState>(state);
  stream.run("recurrent", [=, &layer] {
    const RecurrentPlan &plan = layer.plan;
    const Tile product = layer.product();
    ForwardStep step{plan, x,        lengths, product.data, product.stride,
                     y,    previous, saved,   lastHidden,   lastCell};
    layer.pack(w);
    layer.start(hidden, lastHidden);
    layer.start(cell, lastCell);
    for (std::int64_t i = 0; i < plan.steps; ++i) {
      step.time = plan.timeOf(i);
      layer.multiplyBy(lastHidden, plan.hidden);
      advanceAll(step,
                 [&](std::int64_t b) { addRow(bias, product[b], plan.width); });
    }
  });
}

RecurrentGrad::RecurrentGrad(Device &, const RecurrentSizes &sizes)
    : Kernel(reserved(std::make_unique<RecurrentState>("recurrent_grad", sizes,
                                                       /*isGrad=*/true))) {}

void RecurrentGrad::operator()(Stream &stream, const void *w,
                               const float *previous, const float *saved,
                               const float *dy, const float *dlastHidden,
                               const float *dlastCell,
                               const std::int64_t *lengths, float *dx,
                               float *dhidden, float *dcell,
                               float *dproduct) const {
  const auto &layer = as<RecurrentState>(state);
  stream.run("recurrent_grad", [=, &layer] {
    const RecurrentPlan &plan = layer.plan;
    const std::int64_t h = plan.hidden;
    const Tile product = layer.product();
    BackwardStep step{plan,    previous, saved,
                      lengths, dx,       plan.cell == Cell::gru ? dproduct : dx,
                      dhidden, dcell};
    layer.pack(w);
    layer.start(dlastHidden, dhidden);
    layer.start(dlastCell, dcell);
    for (std::int64_t i = plan.steps; i-- > 0;) {
      step.time = plan.timeOf(i);
      advanceAll(step, [&](std::int64_t b) {
        addRow(dy ? dy + (b * plan.steps + step.time) * h : nullptr,
               dhidden + b * h, h);
      });
      layer.multiplyBy(step.dproduct + step.time * plan.width,
                       plan.steps * plan.width);
      for (std::int64_t b = 0; b < plan.batch; ++b)
        addRow(product[b], dhidden + b * h, h);
    }
  });
}
