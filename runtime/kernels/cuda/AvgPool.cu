//===- AvgPool.cu - average pooling ---------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The divisor of a window is a product of one count per axis. The gradient is
// gathered: every cell of x adds up the windows that cover it, in order.
//
//===----------------------------------------------------------------------===//

#include "KernelState.h"
#include "Window.h"

using namespace partita;
using namespace partita::kernels;

namespace {

struct AvgPoolState final : Kernel::State {
  AvgPoolState(const char *kernel, const PoolSizes &sizes, bool countsPad)
      : window(kernel, sizes), countsPad(countsPad), weight(commonWeight()) {}

  /// Returns the weight of all windows if they have the same, and else 0.
  float commonWeight() const {
    float cells = 1;
    for (const WindowAxis &axis : {window.depth, window.height, window.width}) {
      for (int output : {0, axis.out - 1})
        if (countOf(axis, output, countsPad) != float(axis.kernel))
          return 0;
      cells *= float(axis.kernel);
    }
    return 1 / cells;
  }

  /// Returns the cells of a window on one axis that the divisor counts.
  __host__ __device__ static float countOf(const WindowAxis &axis, int output,
                                           bool countsPad) {
    const Span taps = axis.tapsOf(output);
    return float(countsPad ? axis.tapsBefore(output, axis.padded)
                           : taps.end - taps.first);
  }

  Window window;
  bool countsPad;
  float weight;
};

/// Returns what the sum over a window is multiplied by.
__device__ float weightOf(const Window &window, bool countsPad, int d, int h,
                          int w) {
  const float cells = AvgPoolState::countOf(window.depth, d, countsPad) *
                      AvgPoolState::countOf(window.height, h, countsPad) *
                      AvgPoolState::countOf(window.width, w, countsPad);
  return cells > 0 ? 1 / cells : 0.0f;
}

template <int kCount>
__global__ void avgPoolKernel(Window window, bool countsPad, float weight,
                              std::int64_t threads, const float *x, float *y) {
  if (cuda::firstIndex() >= threads)
    return;
  const PoolThread<kCount> own(window, cuda::firstIndex(), /*isOfX=*/false);
  const auto planes = own.planesOf(x, window.inCells);
  // Each row has a sum of its own, which keeps a large window accurate.
  PlaneValues row{}, total{};
  own.forEachTap([&](int cell, int) { row.add(planes.load(cell)); },
                 [&] {
                   total.add(row);
                   row = {};
                 });
  row.add(total, weight > 0 ? weight
                            : weightOf(window, countsPad, own.d, own.h, own.w));
  own.planesOf(y, window.outCells).store(own.cell, row);
}

template <int kCount>
__global__ void avgPoolGradKernel(Window window, bool countsPad, float weight,
                                  std::int64_t threads, const float *dy,
                                  float *dx) {
  if (cuda::firstIndex() >= threads)
    return;
  const PoolThread<kCount> own(window, cuda::firstIndex(), /*isOfX=*/true);
  const auto planes = own.planesOf(dy, window.outCells);
  PlaneValues total{};
  own.forEachWindow(window.depth, own.d, [&](int d, int) {
    own.forEachWindow(window.height, own.h, [&](int h, int) {
      own.forEachWindow(window.width, own.w, [&](int w, int) {
        total.add(
            planes.load((d * window.height.out + h) * window.width.out + w),
            weight > 0 ? weight : weightOf(window, countsPad, d, h, w));
      });
    });
  });
  own.planesOf(dx, window.inCells).store(own.cell, total);
}

} // namespace

AvgPool::AvgPool(Device &, const PoolSizes &sizes, bool countIncludePad)
    : Kernel(
          std::make_unique<AvgPoolState>("avg_pool", sizes, countIncludePad)) {}

void AvgPool::operator()(Stream &stream, const float *x, float *y) const {
  const auto &pool = as<AvgPoolState>(state);
  const std::int64_t threads = pool.window.threadsOfY();
  stream.run("avg_pool", [&] {
    cuda::launch(areFours(pool.window.step, {x, y}) ? avgPoolKernel<4>
                                                    : avgPoolKernel<1>,
                 blocksOfThreads(threads), cuda::kThreads, 0, stream,
                 pool.window, pool.countsPad, pool.weight, threads, x, y);
  });
}

AvgPoolGrad::AvgPoolGrad(Device &, const PoolSizes &sizes, bool countIncludePad)
    : Kernel(std::make_unique<AvgPoolState>("avg_pool_grad", sizes,
                                            countIncludePad)) {}

void AvgPoolGrad::operator()(Stream &stream, const float *dy, float *dx) const {
  const auto &pool = as<AvgPoolState>(state);
  const std::int64_t threads = pool.window.threadsOfX();
  stream.run("avg_pool_grad", [&] {
    cuda::launch(areFours(pool.window.step, {dy, dx}) ? avgPoolGradKernel<4>
                                                      : avgPoolGradKernel<1>,
                 blocksOfThreads(threads), cuda::kThreads, 0, stream,
                 pool.window, pool.countsPad, pool.weight, threads, dy, dx);
  });
}
