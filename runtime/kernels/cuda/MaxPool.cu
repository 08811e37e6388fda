//===- MaxPool.cu - max pooling -------------------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The gradient is gathered: a first kernel finds the tap of every window's
// first maximum, and a second one lets every cell of x add up the windows that
// chose it, in order, so that nothing depends on timing. A large image goes
// through both in chunks of rows, which bounds the workspace.
//
//===----------------------------------------------------------------------===//

#include "KernelState.h"
#include "Window.h"
#include "base/Routes.h"

#include <algorithm>
#include <cmath>

using namespace partita;
using namespace partita::kernels;

namespace {

struct ThreadRange {
  std::int64_t first, count;
};

struct MaxPoolState : Kernel::State {
  MaxPoolState(const char *kernel, const PoolSizes &sizes)
      : window(kernel, sizes) {}
  Window window;
};

struct MaxPoolGradState final : MaxPoolState {
  explicit MaxPoolGradState(const PoolSizes &sizes);

  /// Threads of x, and those of y whose windows may cover them.
  struct Chunk {
    ThreadRange x, y;
  };
  std::vector<Chunk> chunks;
  /// Whether a byte can count the taps of a window.
  bool hasFewTaps;
};

MaxPoolGradState::MaxPoolGradState(const PoolSizes &sizes)
    : MaxPoolState("max_pool_grad", sizes),
      hasFewTaps(elementsOf(sizes.kernel) <= 256) {
  const std::int64_t mostBytes = usesSmallTiles() ? 256 : 128 << 20;
  const std::int64_t bytes = kPlanesOfThread * (hasFewTaps ? 1 : sizeof(int));
  const WindowAxis &depth = window.depth;
  const std::int64_t depths = depth.in, rows = window.outer * depths;
  const std::int64_t rowOfX = window.inner * window.height.in * window.width.in;
  const std::int64_t rowOfY =
      window.inner * window.height.out * window.width.out;
  const std::int64_t pieces = window.threadsOfY() * bytes / mostBytes + 1;
  for (std::int64_t first = 0, end; first < rows; first = end) {
    end = std::min(rows, first + (rows + pieces - 1) / pieces);
    const std::int64_t firstOfY =
        first / depths * depth.out +
        depth.windowsAround(int(first % depths)).first;
    const std::int64_t endOfY =
        (end - 1) / depths * depth.out +
        depth.windowsAround(int((end - 1) % depths)).end;
    chunks.push_back({{first * rowOfX, (end - first) * rowOfX},
                      {firstOfY * rowOfY, (endOfY - firstOfY) * rowOfY}});
    workspace = std::max<std::size_t>(workspace, chunks.back().y.count * bytes);
  }
}

template <typename Tap> using PlaneTaps = Pack<kPlanesOfThread, Tap>;

struct Maxima {
  PlaneValues values;
  PlaneTaps<int> taps;
};

/// The first maximum stays, and NaN wins.
template <int kCount>
__device__ Maxima maximaOf(const PoolThread<kCount> &own, const float *x) {
  const Window &window = own.window;
  const auto planes = own.planesOf(x, window.inCells);
  const int firstTap =
      (window.depth.tapsOf(own.d).first * window.height.kernel +
       window.height.tapsOf(own.h).first) *
          window.width.kernel +
      window.width.tapsOf(own.w).first;
  Maxima best;
#pragma unroll
  for (int k = 0; k < kPlanesOfThread; ++k) {
    best.values.at[k] = -INFINITY;
    best.taps.at[k] = firstTap;
  }
  own.forEachTap(
      [&](int cell, int tap) {
        const PlaneValues values = planes.load(cell);
#pragma unroll
        for (int k = 0; k < kPlanesOfThread; ++k) {
          const bool wins =
              (values.at[k] > best.values.at[k]) | isNaN(values.at[k]);
          best.values.at[k] = wins ? values.at[k] : best.values.at[k];
          best.taps.at[k] = wins ? tap : best.taps.at[k];
        }
      },
      [] {});
  return best;
}

template <int kCount>
__global__ void maxPoolKernel(Window window, std::int64_t threads,
                              const float *x, float *y) {
  if (cuda::firstIndex() >= threads)
    return;
  const PoolThread<kCount> own(window, cuda::firstIndex(), /*isOfX=*/false);
  const PlaneValues maxima = maximaOf(own, x).values;
  own.planesOf(y, window.outCells).store(own.cell, maxima);
}

template <int kCount, typename Tap>
__global__ void maxTapKernel(Window window, ThreadRange ofY, const float *x,
                             PlaneTaps<Tap> *taps) {
  const std::int64_t i = cuda::firstIndex();
  if (i >= ofY.count)
    return;
  const PoolThread<kCount> own(window, ofY.first + i, /*isOfX=*/false);
  taps[i] = packAs<Tap>(maximaOf(own, x).taps);
}

template <int kCount, typename Tap>
__global__ void maxPoolGradKernel(Window window, MaxPoolGradState::Chunk chunk,
                                  const PlaneTaps<Tap> *taps, const float *dy,
                                  float *dx) {
  if (cuda::firstIndex() >= chunk.x.count)
    return;
  const PoolThread<kCount> own(window, chunk.x.first + cuda::firstIndex(),
                               /*isOfX=*/true);
  const auto planes = own.planesOf(dy, window.outCells);
  const std::int64_t ownTaps =
      own.outer * window.outCells * window.inner + own.inner - chunk.y.first;
  PlaneValues total{};
  own.forEachWindow(window.depth, own.d, [&](int d, int a) {
    own.forEachWindow(window.height, own.h, [&](int h, int b) {
      own.forEachWindow(window.width, own.w, [&](int w, int c) {
        const int output = (d * window.height.out + h) * window.width.out + w;
        const int tap =
            (a * window.height.kernel + b) * window.width.kernel + c;
        const PlaneTaps<Tap> chosen = taps[ownTaps + output * window.inner];
        const PlaneValues terms = planes.load(output);
#pragma unroll
        for (int k = 0; k < kPlanesOfThread; ++k)
          if (chosen.at[k] == tap)
            total.at[k] += terms.at[k];
      });
    });
  });
  own.planesOf(dx, window.inCells).store(own.cell, total);
}

template <int kCount, typename Tap>
void gatherMaxGrad(Stream &stream, const MaxPoolGradState &pool, const float *x,
                   const float *dy, float *dx) {
  auto *taps = static_cast<PlaneTaps<Tap> *>(workspace(stream, pool.workspace));
  for (const MaxPoolGradState::Chunk &chunk : pool.chunks) {
    cuda::launch(maxTapKernel<kCount, Tap>, blocksOfThreads(chunk.y.count),
                 cuda::kThreads, 0, stream, pool.window, chunk.y, x, taps);
    cuda::launch(maxPoolGradKernel<kCount, Tap>, blocksOfThreads(chunk.x.count),
                 cuda::kThreads, 0, stream, pool.window, chunk, taps, dy, dx);
  }
}

} // namespace

MaxPool::MaxPool(Device &, const PoolSizes &sizes)
    : Kernel(std::make_unique<MaxPoolState>("max_pool", sizes)) {}

void MaxPool::operator()(Stream &stream, const float *x, float *y) const {
  const Window &window = as<MaxPoolState>(state).window;
  stream.run("max_pool", [&] {
    cuda::launch(areFours(window.step, {x, y}) ? maxPoolKernel<4>
                                               : maxPoolKernel<1>,
                 blocksOfThreads(window.threadsOfY()), cuda::kThreads, 0,
                 stream, window, window.threadsOfY(), x, y);
  });
}

MaxPoolGrad::MaxPoolGrad(Device &device, const PoolSizes &sizes)
    : Kernel(reserved(device, std::make_unique<MaxPoolGradState>(sizes))) {}

void MaxPoolGrad::operator()(Stream &stream, const float *x, const float *dy,
                             float *dx) const {
  const auto &pool = as<MaxPoolGradState>(state);
  stream.run("max_pool_grad", [&] {
    if (!pool.hasFewTaps)
      gatherMaxGrad<1, int>(stream, pool, x, dy, dx);
    else if (areFours(pool.window.step, {x, dy, dx}))
      gatherMaxGrad<4, std::uint8_t>(stream, pool, x, dy, dx);
    else
      gatherMaxGrad<1, std::uint8_t>(stream, pool, x, dy, dx);
  });
}
