//===- Window.h - the windows of pools --------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A pool has up to three spatial axes, seen as three. A thread takes one cell
// in eight planes, which share the work on its window.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_CUDA_WINDOW_H
#define PARTITA_RUNTIME_KERNELS_CUDA_WINDOW_H

#include "Divisor.h"
#include "partita/cuda.h"
#include "partita/kernels.h"

#ifdef __CUDACC__
#include "Packs.h"
#endif

namespace partita::kernels {

constexpr int kPlanesOfThread = 8;

/// The indices [first, end).
struct Span {
  int first, end;
};

struct WindowAxis {
  /// Returns the cell of x under a tap of an output's window.
  PARTITA_IN_KERNEL int cellOf(int output, int tap) const {
    return output * stride - padLow + tap * dilation;
  }

  /// Returns how many taps of a window lie before the cell `bound`.
  PARTITA_IN_KERNEL int tapsBefore(int output, int bound) const {
    return stepsBelow(bound - cellOf(output, 0), dilation, kernel);
  }
  /// Returns the taps that lie inside x.
  PARTITA_IN_KERNEL Span tapsOf(int output) const {
    return {tapsBefore(output, 0), tapsBefore(output, visible)};
  }

  /// Returns the windows that begin at or before a cell, and end at or after
  /// it.
  PARTITA_IN_KERNEL Span windowsAround(int cell) const {
    return {stepsBelow(cell - cellOf(0, kernel - 1), stride, out),
            stepsBelow(cell + padLow + 1, stride, out)};
  }

  ShortDivisor in = 1, out = 1, stride = 1, dilation = 1;
  int kernel = 1, padLow = 0;
  /// These are the ends of x after a negative pad has cropped it, and of its
  /// padding.
  int visible = 1, padded = 1;

private:
  /// Counts the multiples of `step` in [0, limit), up to `most`.
  PARTITA_IN_KERNEL static int stepsBelow(int limit, const ShortDivisor &step,
                                          int most) {
    const int steps = ((limit > 0 ? limit : 0) + step - 1) / step;
    return steps < most ? steps : most;
  }
};

/// Threads are numbered as [outer, cells, inner]. With channels last these are
/// the samples and the groups of channels, and otherwise the groups of all
/// planes and 1.
struct Window {
  /// Throws `Error` for sizes that contradict each other or do not fit.
  Window(const char *kernel, const PoolSizes &sizes);

  std::int64_t threadsOfX() const { return outer * inCells * inner; }
  std::int64_t threadsOfY() const { return outer * outCells * inner; }

  std::int64_t outer = 0;
  Divisor inner, inCells, outCells;
  /// The planes that the groups divide, and the number of those.
  std::int64_t planes = 0, groups = 0;
  /// The elements between neighbouring cells of a plane: 1, or the channels.
  std::int64_t step = 1;
  /// The first spatial axis is always the depth.
  WindowAxis depth, height, width;
};

#ifdef __CUDACC__

struct PlaneValues {
  __device__ void add(const PlaneValues &other, float weight = 1) {
#pragma unroll
    for (int k = 0; k < kPlanesOfThread; ++k)
      at[k] += weight * other.at[k];
  }
  float at[kPlanesOfThread];
};

/// One cell of x or y, in the planes of a thread. With a `kCount` of 4, these
/// are two packs of neighbouring channels.
template <int kCount> class PoolThread {
public:
  __device__ PoolThread(const Window &window, std::int64_t index, bool isOfX)
      : window(window) {
    const Divisor cells = isOfX ? window.inCells : window.outCells;
    const ShortDivisor columns = isOfX ? window.width.in : window.width.out;
    const ShortDivisor rows = isOfX ? window.height.in : window.height.out;
    const std::int64_t place = index / window.inner;
    inner = index - place * window.inner;
    outer = place / cells;
    cell = int(place - outer * cells);
    const int row = cell / columns;
    d = row / rows;
    h = row - d * rows;
    w = cell - row * columns;
  }

  /// The thread's planes of one tensor.
  template <typename Float> struct Planes {
    __device__ PlaneValues load(int cell) const {
      PlaneValues values;
#pragma unroll
      for (int k = 0; k < kPlanesOfThread / kCount; ++k) {
        const auto pack =
            *reinterpret_cast<const Pack<kCount> *>(start[k] + cell * step);
#pragma unroll
        for (int i = 0; i < kCount; ++i)
          values.at[k * kCount + i] = pack.at[i];
      }
      return values;
    }
    __device__ void store(int cell, const PlaneValues &values) const {
#pragma unroll
      for (int k = 0; k < kPlanesOfThread / kCount; ++k) {
        Pack<kCount> pack;
#pragma unroll
        for (int i = 0; i < kCount; ++i)
          pack.at[i] = values.at[k * kCount + i];
        *reinterpret_cast<Pack<kCount> *>(start[k] + cell * step) = pack;
      }
    }
    Float *start[kPlanesOfThread / kCount];
    std::int64_t step;
  };

  /// A thread with fewer planes takes its last one several times.
  template <typename Float>
  __device__ Planes<Float> planesOf(Float *tensor, std::int64_t cells) const {
    const bool isLast = kCount > 1 || window.step > 1;
    const std::int64_t apart = window.groups * kCount;
    const std::int64_t left = window.planes - (isLast ? inner : outer) * kCount;
    Planes<Float> planes{
        {tensor + outer * cells * window.step + inner * kCount}, window.step};
#pragma unroll
    for (int k = 1; k < kPlanesOfThread / kCount; ++k)
      planes.start[k] = planes.start[k - 1] +
                        (k * apart < left ? apart * (isLast ? 1 : cells) : 0);
    return planes;
  }

  /// For a thread of y, calls `visit(cell, tap)` for the cells of x in its
  /// window, in order, and `endRow()` after each row of them.
  template <typename Visit, typename EndRow>
  __device__ void forEachTap(const Visit &visit, const EndRow &endRow) const {
    const WindowAxis &depth = window.depth, &height = window.height,
                     &width = window.width;
    const Span ds = depth.tapsOf(d), hs = height.tapsOf(h),
               ws = width.tapsOf(w);
#pragma unroll 1
    for (int a = ds.first; a < ds.end; ++a)
#pragma unroll 1
      for (int b = hs.first; b < hs.end; ++b) {
        const int row =
            (depth.cellOf(d, a) * height.in + height.cellOf(h, b)) * width.in;
#pragma unroll 1
        for (int c = ws.first; c < ws.end; ++c)
          visit(row + width.cellOf(w, c),
                (a * height.kernel + b) * width.kernel + c);
        endRow();
      }
  }

  /// Calls `visit(output, tap)` for the windows of an axis that have a tap on
  /// `cell`, in order.
  template <typename Visit>
  __device__ static void forEachWindow(const WindowAxis &axis, int cell,
                                       const Visit &visit) {
    const Span around = axis.windowsAround(cell);
    const int end = cell < axis.visible ? around.end : 0;
#pragma unroll 1
    for (int output = around.first; output < end; ++output) {
      const int distance = cell - axis.cellOf(output, 0);
      if (const int tap = distance / axis.dilation;
          tap * axis.dilation == distance)
        visit(output, tap);
    }
  }

  const Window &window;
  std::int64_t outer, inner;
  int cell, d, h, w;
};

#endif // __CUDACC__

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_CUDA_WINDOW_H
