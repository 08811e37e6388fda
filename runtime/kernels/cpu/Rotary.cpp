//===- Rotary.cpp - Rotary embedding --------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "../FusedSizes.h"
#include "Index.h"
#include "KernelState.h"
#include "Rows.h"

using namespace partita;
using namespace partita::kernels;

namespace {

struct RotaryState final : Kernel::State, RotaryPlan {
  explicit RotaryState(const RotarySizes &sizes)
      : RotaryPlan(sizes, /*hasF16=*/false), sizes(sizes) {}
  RotarySizes sizes;
};

struct Tensors {
  Elements x, cos, sin, y;
};

} // namespace

template <std::size_t... kIndex>
static PARTITA_INLINE Vector
swapPairs(Vector v, std::index_sequence<kIndex...> /*lanes*/) {
  return __builtin_shufflevector(v, v, (kIndex ^ 1)...);
}

static PARTITA_INLINE void turnNeighbours(const Tensors t, bool transposed,
                                          std::int64_t width, std::int64_t row,
                                          std::int64_t angle) {
  forEachVector(
      0, width, [&](std::int64_t i, std::int64_t n) PARTITA_INLINE_LAMBDA {
        Vector x = t.x.load(row + i, n), sin = t.sin.load(angle + i, n);
        Vector other = swapPairs(x, Lanes()) *
                       (transposed ? -swapPairs(sin, Lanes()) : sin);
        other = (numbersOf(Lanes()) & 1) == 0 ? -other : other;
        t.y.store(row + i, x * t.cos.load(angle + i, n) + other, n);
      });
}

static PARTITA_INLINE void turnHalves(const Tensors t, bool transposed,
                                      std::int64_t half, std::int64_t row,
                                      std::int64_t angle) {
  forEachVector(
      0, half, [&](std::int64_t i, std::int64_t n) PARTITA_INLINE_LAMBDA {
        std::int64_t j = i + half;
        Vector a = t.x.load(row + i, n), b = t.x.load(row + j, n);
        Vector sinA = t.sin.load(angle + i, n), sinB = t.sin.load(angle + j, n);
        t.y.store(
            row + i,
            a * t.cos.load(angle + i, n) + b * (transposed ? sinB : -sinA), n);
        t.y.store(
            row + j,
            b * t.cos.load(angle + j, n) + a * (transposed ? -sinA : sinB), n);
      });
}

static PARTITA_INLINE void copyFeatures(const Tensors t, std::int64_t begin,
                                        std::int64_t end) {
  forEachVector(0, end - begin,
                [&](std::int64_t i, std::int64_t n) PARTITA_INLINE_LAMBDA {
                  t.y.store(begin + i, t.x.load(begin + i, n), n);
                });
}

static void turnRows(const RotaryState &plan, const Tensors tensors,
                     std::int64_t row, std::int64_t end) {
  const std::int64_t width = plan.width, rotated = plan.rotated;
  const std::int64_t run = plan.outer.empty() ? 1 : plan.outer.back();
  const std::int64_t step = plan.outer.empty() ? 0 : plan.angleStrides.back();
  const bool transposed = plan.sizes.transposed;
  while (row < end) {
    // Divisions only where the innermost of the other axes begins again.
    std::int64_t angle = offsetOf(row, plan.outer, plan.angleStrides);
    for (std::int64_t stop = std::min(end, (row / run + 1) * run); row < stop;
         ++row, angle += step) {
      std::int64_t first = row * width + plan.sizes.offset;
      copyFeatures(tensors, row * width, first);
      copyFeatures(tensors, first + rotated, (row + 1) * width);
      if (plan.sizes.interleaved)
        turnNeighbours(tensors, transposed, rotated, first, angle);
      else
        turnHalves(tensors, transposed, rotated / 2, first, angle);
    }
  }
}

Rotary::Rotary(Device &, const RotarySizes &sizes)
    : Kernel(std::make_unique<RotaryState>(sizes)) {}

void Rotary::operator()(Stream &stream, const void *x, const float *cos,
                        const float *sin, void *y) const {
  const auto &plan = as<RotaryState>(state);
  Tensors tensors{{x, plan.sizes.type}, cos, sin, {y, plan.sizes.type}};
  stream.run("rotary", [&plan, tensors] {
    parallelFor(plan.rows, plan.width,
                [&](std::int64_t begin, std::int64_t end, int) {
                  turnRows(plan, tensors, begin, end);
                });
  });
}
