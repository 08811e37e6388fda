//===- CumSum.cpp - Prefix sums -------------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Strips of neighbouring columns walk down the axis together, so that whole
// cache lines are used.
//
//===----------------------------------------------------------------------===//

#include "../Elements.h"
#include "../Plans.h"
#include "KernelState.h"

using namespace partita;
using namespace partita::kernels;

namespace {

struct CumSumState final : Kernel::State, CumSumPlan {
  using CumSumPlan::CumSumPlan;
};

constexpr std::int64_t kStrip = 16;

template <typename T>
void sumStrip(const CumSumState &s, const T *x, T *y, std::int64_t width) {
  Accumulator<T> sums[kStrip] = {};
  for (std::int64_t i = 0; i < s.axis; ++i) {
    std::int64_t at = (s.reverse ? s.axis - 1 - i : i) * s.inner;
    for (std::int64_t w = 0; w < width; ++w) {
      sums[w] += static_cast<Accumulator<T>>(x[at + w]);
      y[at + w] = static_cast<T>(sums[w]);
    }
  }
}

template <typename T>
void run(const CumSumState &s, Stream &stream, const T *x, T *y) {
  stream.run("cumsum", [&s, x, y] {
    std::int64_t strips = s.axis == 0 ? 0 : (s.inner + kStrip - 1) / kStrip;
    parallelFor(s.outer * strips, s.axis * std::min(s.inner, kStrip),
                [&](std::int64_t begin, std::int64_t end, int) {
                  for (std::int64_t i = begin; i < end; ++i) {
                    std::int64_t column = i % strips * kStrip;
                    std::int64_t at = i / strips * s.axis * s.inner + column;
                    sumStrip(s, x + at, y + at,
                             std::min(kStrip, s.inner - column));
                  }
                });
  });
}

} // namespace

CumSum::CumSum(Device &, std::int64_t outer, std::int64_t axis,
               std::int64_t inner, bool reverse)
    : Kernel(std::make_unique<CumSumState>(outer, axis, inner, reverse)) {}

void CumSum::operator()(Stream &stream, const float *x, float *y) const {
  run(as<CumSumState>(state), stream, x, y);
}

void CumSum::operator()(Stream &stream, const std::int64_t *x,
                        std::int64_t *y) const {
  run(as<CumSumState>(state), stream, x, y);
}
