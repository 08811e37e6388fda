//===- TopK.cu - The largest elements of rows -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A merge sort of indices in which every run keeps its first k only: a tree
// reduction for k = 1, a full sort for k = n. Each element finds its own place,
// so no thread waits for another.
//
//===----------------------------------------------------------------------===//

#include "../Elements.h"
#include "Divisor.h"
#include "KernelState.h"

using namespace partita;
using namespace partita::kernels;

namespace {

/// Elements of the first runs, which are sorted by counting.
constexpr std::int64_t kTile = 32;

/// Sorted runs [rows, count, kept]; each stands for `width` elements of a row.
struct Runs {
  std::int64_t width;
  Divisor count, kept;
  int *indices;

  __device__ int *at(std::int64_t row, std::int64_t run) const {
    return indices + (row * count + run) * kept;
  }
  /// Entries of a run: the last may be short, those behind it are not positive.
  __device__ std::int64_t size(std::int64_t run, std::int64_t axis) const {
    std::int64_t left = axis - run * width;
    return left < kept ? left : std::int64_t(kept);
  }
};

struct Rows {
  std::int64_t count;
  Divisor axis, inner, k;
  bool smallest;

  Runs runs(std::int64_t width, int *indices = nullptr) const {
    return {width, (axis + width - 1) / width, std::min<std::int64_t>(width, k),
            indices};
  }
  template <typename T>
  __device__ TopOrder<T> order(const T *x, std::int64_t row) const {
    return {x + row / inner * axis * inner + row % inner, inner, smallest};
  }
};

struct TopKState final : Kernel::State {
  TopKState(std::int64_t outer, std::int64_t axis, std::int64_t inner,
            std::int64_t k, bool smallest)
      : rows{outer * inner, axis, inner, k, smallest} {
    checkTopK(outer, axis, inner, k);
    for (Runs runs = rows.runs(kTile);; runs = rows.runs(2 * runs.width)) {
      entries = std::max(entries, rows.count * runs.count * runs.kept);
      if (runs.count <= 1)
        break;
    }
    workspace = 2 * entries * sizeof(int);
  }
  Rows rows;
  /// Of each half of the workspace.
  std::int64_t entries = 0;
};

template <typename T>
__global__ void rankTilesKernel(Rows rows, const T *x, Runs to) {
  for (std::int64_t i = cuda::firstIndex(); i < rows.count * rows.axis;
       i += cuda::indexStride()) {
    std::int64_t row = i / rows.axis, run = i % rows.axis / kTile;
    auto own = static_cast<int>(i % rows.axis);
    TopOrder<T> precedes = rows.order(x, row);
    int rank = 0;
    for (std::int64_t j = run * kTile;
         j < (run + 1) * kTile && j < rows.axis && rank < to.kept; ++j)
      rank += precedes(static_cast<int>(j), own) ? 1 : 0;
    if (rank < to.kept)
      to.at(row, run)[rank] = own;
  }
}

template <typename T>
__global__ void mergeRunsKernel(Rows rows, const T *x, Runs from, Runs to) {
  for (std::int64_t i = cuda::firstIndex();
       i < rows.count * from.count * from.kept; i += cuda::indexStride()) {
    std::int64_t rank = i % from.kept, run = i / from.kept % from.count;
    std::int64_t row = i / from.kept / from.count;
    if (rank >= from.size(run, rows.axis))
      continue;
    TopOrder<T> precedes = rows.order(x, row);
    int own = from.indices[i];
    std::int64_t low = 0, high = from.size(run ^ 1, rows.axis);
    while (low < high) {
      std::int64_t middle = low + (high - low) / 2;
      if (precedes(from.at(row, run ^ 1)[middle], own))
        low = middle + 1;
      else
        high = middle;
    }
    if (rank + low < to.kept)
      to.at(row, run / 2)[rank + low] = own;
  }
}

__global__ void storeIndicesKernel(Rows rows, Runs sorted,
                                   std::int64_t *indices) {
#pragma unroll 1
  for (std::int64_t i = cuda::firstIndex(); i < rows.count * rows.k;
       i += cuda::indexStride()) {
    std::int64_t at = i / rows.inner;
    indices[i] =
        sorted.at(at / rows.k * rows.inner + i % rows.inner, 0)[at % rows.k];
  }
}

template <typename T>
void run(const TopKState &s, Stream &stream, const T *x,
         std::int64_t *indices) {
  stream.run("top_k", [&] {
    const Rows &rows = s.rows;
    Runs now =
        rows.runs(kTile, static_cast<int *>(workspace(stream, s.workspace)));
    int *spare = now.indices + s.entries;
    cuda::launch(rankTilesKernel<T>, cuda::blocksFor(rows.count * rows.axis),
                 cuda::kThreads, 0, stream, rows, x, now);
    while (now.count > 1) {
      Runs next = rows.runs(2 * now.width, spare);
      cuda::launch(mergeRunsKernel<T>,
                   cuda::blocksFor(rows.count * now.count * now.kept),
                   cuda::kThreads, 0, stream, rows, x, now, next);
      spare = now.indices;
      now = next;
    }
    cuda::launch(storeIndicesKernel, cuda::blocksFor(rows.count * rows.k),
                 cuda::kThreads, 0, stream, rows, now, indices);
  });
}

} // namespace

TopK::TopK(Device &device, std::int64_t outer, std::int64_t axis,
           std::int64_t inner, std::int64_t k, bool smallest)
    : Kernel(reserved(device, std::make_unique<TopKState>(outer, axis, inner, k,
                                                          smallest))) {}

void TopK::operator()(Stream &stream, const float *x,
                      std::int64_t *indices) const {
  run(as<TopKState>(state), stream, x, indices);
}

void TopK::operator()(Stream &stream, const std::int64_t *x,
                      std::int64_t *indices) const {
  run(as<TopKState>(state), stream, x, indices);
}
