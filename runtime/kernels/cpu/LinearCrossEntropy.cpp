//===- LinearCrossEntropy.cpp - The loss of a projection ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A row of logits comes from memory once and becomes its gradient in the cache,
// with one exponential for each element.
//
//===----------------------------------------------------------------------===//

#include "../LossProducts.h"
#include "KernelState.h"
#include "Rows.h"

#include <cmath>
#include <limits>
#include <utility>

using namespace partita;
using namespace partita::kernels;

/// Every chunk reads w twice and dw once, so it should have some hundred rows
/// even where these take more than 16 MiB; it never takes more than 64.
static std::int64_t chooseChunk(const LinearCrossEntropySizes &sizes) {
  checkLinearCrossEntropy(sizes, /*hasF16=*/false);
  std::int64_t bytes = std::max<std::int64_t>(sizes.classes, 1) *
                       (sizes.factors == DType::f32 ? 4 : 6);
  std::int64_t wanted = std::max<std::int64_t>((16 << 20) / bytes, 512);
  return rowsOfChunk(sizes, std::min(wanted, (64 << 20) / bytes));
}

namespace {
struct LossState final : Kernel::State {
  LossState(Device &device, const LinearCrossEntropySizes &sizes)
      : sizes(sizes), chunk(chooseChunk(sizes)),
        products(device, sizes, chunk, chunk) {
    auto count = static_cast<std::size_t>(chunk * sizes.classes);
    logits = dlogits = cacheLines(products.workspaceBytes());
    if (sizes.factors != DType::f32)
      dlogits += cacheLines(count * sizeof(float));
    workspace = dlogits + count * sizeOf(sizes.factors);
  }

  LinearCrossEntropySizes sizes;
  std::int64_t chunk;
  LossProducts products;
  /// Offsets in the workspace.
  std::size_t logits, dlogits;
};
} // namespace

/// Adds the bias to a row of logits, and then scales and caps them.
static void transformRow(const LinearCrossEntropySizes &sizes,
                         const float *bias, float *row) {
  const std::int64_t classes = sizes.classes;
  const float cap = sizes.softcap;
  const float scale = cap > 0.0f ? sizes.logitScale / cap : sizes.logitScale;
  const Elements logits(row), biases(bias);
  forEachVector(
      0, classes, [&](std::int64_t i, std::int64_t n) PARTITA_INLINE_LAMBDA {
        Vector v = logits.load(i, n);
        logits.store(i, (biases ? v + biases.load(i, n) : v) * scale, n);
      });
  if (cap == 0.0f)
    return;
#pragma omp simd
  for (std::int64_t i = 0; i < classes; ++i)
    row[i] = cap * fastTanh(row[i]);
}

/// Returns the loss of a row, which is overwritten, and writes `scale` times
/// its gradient to `dlogits` from `offset` on. A NaN reaches both through the
/// sum.
static float differentiateRow(float *row, const float *bias,
                              const LinearCrossEntropySizes &sizes,
                              std::int64_t label, float scale,
                              const Elements dlogits, std::int64_t offset) {
  const std::int64_t classes = sizes.classes;
  if (label < 0 || label >= classes) {
    forEachVector(0, classes,
                  [&](std::int64_t i, std::int64_t n) PARTITA_INLINE_LAMBDA {
                    dlogits.store(offset + i, Vector{}, n);
                  });
    return 0.0f;
  }
  const bool isCapped = sizes.softcap > 0.0f;
  if (isCapped || sizes.logitScale != 1.0f)
    transformRow(sizes, std::exchange(bias, nullptr), row);
  const Elements logits(row), biases(bias);
  Vector largest = Vector{} - std::numeric_limits<float>::infinity();
  forEachVector(
      0, classes, [&](std::int64_t i, std::int64_t n) PARTITA_INLINE_LAMBDA {
        Vector v = logits.load(i, n);
        if (biases) {
          v += biases.load(i, n);
          logits.store(i, v, n);
        }
        if (n < kLanes)
          v = numbersOf(Lanes()) < static_cast<std::int32_t>(n) ? v : largest;
        largest = v > largest ? v : largest;
      });
  float maximum = largest[0];
  for (std::int64_t i = 1; i < kLanes; ++i)
    maximum = largest[i] > maximum ? largest[i] : maximum;

  constexpr std::int64_t kBlock = 1024;
  float margin = maximum - row[label];
  const float inverseCap = isCapped ? 1.0f / sizes.softcap : 0.0f;
  auto slopeAt = [=](float logit) {
    return 1.0f - logit * inverseCap * (logit * inverseCap);
  };
  float ownSlope = isCapped ? slopeAt(row[label]) : 1.0f;
  LongSum powers;
  for (std::int64_t begin = 0; begin < classes; begin += kBlock) {
    std::int64_t count = std::min(classes - begin, kBlock);
    // The slope of a cap needs the logits after their exponentials.
    float spare[kBlock], *block = row + begin, *to = isCapped ? spare : block;
#pragma omp simd
    for (std::int64_t i = 0; i < count; ++i)
      to[i] = fastExp(block[i] - maximum);
    powers.add(count, [](Vector v) { return v; }, to);
    if (isCapped)
      for (std::int64_t i = 0; i < count; ++i)
        block[i] = to[i] * slopeAt(block[i]);
  }
  auto sum = static_cast<float>(powers.total());

  float factor = scale / sum, own = row[label] * factor - scale * ownSlope;
  forEachVector(0, classes,
                [&](std::int64_t i, std::int64_t n) PARTITA_INLINE_LAMBDA {
                  dlogits.store(offset + i, logits.load(i, n) * factor, n);
                });
  dlogits.store(offset + label, Vector{own}, 1);
  return std::log(sum) + margin;
}

LinearCrossEntropy::LinearCrossEntropy(Device &device,
                                       const LinearCrossEntropySizes &sizes)
    : Kernel(reserved(std::make_unique<LossState>(device, sizes))) {}

void LinearCrossEntropy::operator()(Stream &stream, const void *x,
                                    const void *w, const float *bias,
                                    const std::int64_t *labels,
                                    const float *factor, float *losses,
                                    void *dx, float *dw, float *dbias,
                                    float weight, Store dwStore,
                                    Store dbiasStore) const {
  const auto &loss = as<LossState>(state);
  const std::int64_t classes = loss.sizes.classes;
  auto *base = static_cast<char *>(workspace(loss.workspace));
  auto *logits = reinterpret_cast<float *>(base + loss.logits);
  const Elements dlogits(base + loss.dlogits, loss.sizes.factors);
  auto differentiate = [&](std::int64_t first, std::int64_t rows) {
    stream.run("linear_cross_entropy", [=, &loss] {
      auto scaleOf = [&](std::int64_t row) {
        return loss.sizes.scale * loss.sizes.logitScale * weight *
               (factor ? factor[loss.sizes.hasRowFactors ? row : 0] : 1.0f);
      };
      parallelFor(
          rows, 8 * classes, [&](std::int64_t begin, std::int64_t end, int) {
            for (std::int64_t r = begin; r < end; ++r)
              losses[first + r] =
                  weight * differentiateRow(logits + r * classes, bias,
                                            loss.sizes, labels[first + r],
                                            scaleOf(first + r), dlogits,
                                            r * classes);
          });
      if (dbias)
        sumColumns(dlogits, 0, rows, classes, classes,
                   first > 0 || dbiasStore == Store::add, dbias);
    });
  };
  const LinearCrossEntropySizes &sizes = loss.sizes;
  const void *gradient = base + loss.dlogits;
  forEachPiece(
      sizes.rows, loss.chunk, [&](std::int64_t first, std::int64_t rows) {
        const void *input = rowOf(sizes, x, sizes.factors, first);
        loss.products.logits(stream, rows, input, w, logits);
        differentiate(first, rows);
        loss.products.inputGrad(stream, rows, gradient, w,
                                rowOf(sizes, dx, sizes.inputGrad, first));
        if (dw)
          loss.products.weightGrad(stream, rows, input, gradient, dw,
                                   first > 0 ? Store::add : dwStore);
      });
}
