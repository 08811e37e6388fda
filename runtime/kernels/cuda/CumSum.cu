//===- CumSum.cu - Prefix sums --------------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A thread or a warp walks along each row. A warp scans 32 elements at a time
// by a butterfly of shuffles and carries their total to the next.
//
//===----------------------------------------------------------------------===//

#include "../Elements.h"
#include "../Plans.h"
#include "KernelState.h"
#include "Lanes.h"

using namespace partita;
using namespace partita::kernels;

namespace {

struct CumSumState final : Kernel::State, CumSumPlan {
  using CumSumPlan::CumSumPlan;
};

template <int kLanes, typename T>
__global__ void cumSumKernel(std::int64_t rows, std::int64_t axis,
                             std::int64_t inner, bool reverse, const T *x,
                             T *y) {
  int lane = laneIndex<kLanes>();
  for (std::int64_t row = firstPosition<kLanes>(); row < rows;
       row += positionStride<kLanes>()) {
    std::int64_t first = row / inner * axis * inner + row % inner;
    Accumulator<T> carry = 0;
    for (std::int64_t i = lane; i - lane < axis; i += kLanes) {
      std::int64_t at = first + (reverse ? axis - 1 - i : i) * inner;
      auto total = static_cast<Accumulator<T>>(i < axis ? x[at] : T(0));
      Accumulator<T> prefix = total;
      for (int distance = 1; distance < kLanes; distance *= 2) {
        Accumulator<T> other =
            __shfl_xor_sync(0xFFFFFFFFu, total, distance, kWarp);
        total += other;
        if (lane & distance)
          prefix += other;
      }
      if (i < axis)
        y[at] = static_cast<T>(carry + prefix);
      carry += total;
    }
  }
}

template <typename T>
void run(const CumSumState &s, Stream &stream, const T *x, T *y) {
  stream.run("cumsum", [&] {
    bool byWarp = wantsWarp(s.axis, s.inner);
    std::int64_t rows = s.outer * s.inner;
    auto kernel = cumSumKernel<1, T>;
    if (byWarp)
      kernel = cumSumKernel<kWarp, T>;
    cuda::launch(kernel, cuda::blocksFor(byWarp ? rows * kWarp : rows),
                 cuda::kThreads, 0, stream, rows, s.axis, s.inner, s.reverse, x,
                 y);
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
