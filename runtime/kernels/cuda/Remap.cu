//===- Remap.cu - Constant sparse maps along an axis ----------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A thread computes one row of the result in several planes, or in several
// places of one plane, which share its entries of the table. The table
// has the transposed matrix too, so that gradients need no atomic sums.
//
//===----------------------------------------------------------------------===//

#include "../RemapRows.h"
#include "Divisor.h"
#include "KernelState.h"
#include "Packs.h"

using namespace partita;
using namespace partita::kernels;

namespace {

struct RemapState final : Kernel::State {
  RemapSizes sizes;
  DType type = DType::f32;
};

template <int kCount> constexpr int kPacksOfRemap = kCount == 1 ? 16 : 4;

/// Threads are numbered as [planes, rows, columns], where either the planes or
/// the columns are a fraction of the result's.
struct RemapGrid {
  RemapGrid(const RemapSizes &sizes, std::int64_t packs, int ofThread)
      : rows(sizes.rows), columns(packs), packs(packs) {
    const bool alongPlanes = sizes.outer >= packs;
    extent = alongPlanes ? sizes.outer : packs;
    const std::int64_t apart = (extent + ofThread - 1) / ofThread;
    (alongPlanes ? planesApart : packsApart) = apart;
    if (!alongPlanes)
      columns = apart;
    threads = (alongPlanes ? apart : sizes.outer) * rows * columns;
  }

  Divisor rows, columns;
  /// These count the packs of a row, and the planes or packs that are divided.
  std::int64_t packs, extent;
  /// One of the two is the distance between the packs of a thread.
  std::int64_t planesApart = 0, packsApart = 0;
  std::int64_t threads;
};

template <typename T, int kCount>
__global__ void remapKernel(RemapRows map, RemapGrid grid, Divisor apart,
                            Pack<kCount, T> *y) {
  constexpr int kPacks = kPacksOfRemap<kCount>;
  const std::int64_t i = cuda::firstIndex();
  if (i >= grid.threads)
    return;
  const std::int64_t line = i / grid.columns, column = i - line * grid.columns;
  const std::int64_t plane = line / grid.rows, row = line - plane * grid.rows;
  const int last =
      int((grid.extent - 1 - (grid.planesApart ? plane : column)) / apart);
  // Calls `visit` on the thread's packs of one of a tensor's `rows`.
  auto forEachPack = [&](auto *at, std::int64_t rows, std::int64_t row,
                         const auto &visit) {
    at += (plane * rows + row) * grid.packs + column;
    const std::int64_t stride =
        grid.planesApart * rows * grid.packs + grid.packsApart;
#pragma unroll
    for (int k = 0; k < kPacks; ++k, at += stride)
      if (k <= last)
        visit(k, *at);
  };

  Pack<kCount> sums[kPacks] = {};
  Pack<kCount, T> terms[kPacks] = {};
#pragma unroll 1
  for (std::int32_t e = map.offsets[row], end = map.offsets[row + 1]; e < end;
       ++e) {
    const std::int64_t index = map.table[e];
    const RemapSource source = map.sourceOf(index);
    const float weight = source.data ? map.weightOf(e) : NAN;
    if (source.data)
      forEachPack(static_cast<const Pack<kCount, T> *>(source.data),
                  source.held, index - source.start,
                  [&](int k, const auto &pack) { terms[k] = pack; });
#pragma unroll
    for (int k = 0; k < kPacks; ++k)
#pragma unroll
      for (int j = 0; j < kCount; ++j)
        sums[k].at[j] += weight * float(terms[k].at[j]);
  }
  forEachPack(y, grid.rows, row,
              [&](int k, auto &pack) { pack = packAs<T>(sums[k]); });
}

std::unique_ptr<Kernel::State> prepareRemap(const RemapSizes &sizes,
                                            DType type) {
  checkRemap(sizes, type, /*hasF16=*/true);
  auto state = std::make_unique<RemapState>();
  state->sizes = sizes;
  state->type = type;
  return state;
}

} // namespace

Remap::Remap(Device &, const RemapSizes &sizes, DType type)
    : Kernel(prepareRemap(sizes, type)) {}

void Remap::operator()(Stream &stream,
                       std::initializer_list<const void *> sources,
                       const std::int32_t *table, const float *weights,
                       void *y) const {
  const auto &remap = as<RemapState>(state);
  const RemapSizes &sizes = remap.sizes;
  RemapRows map(sizes, sources, table, weights);
  stream.run("remap", [&] {
    bool inFours = areFours(sizes.inner, sources) && areFours(sizes.inner, {y});
    withPacksOf(remap.type, inFours, [&](auto element, auto count) {
      using T = decltype(element);
      constexpr int kCount = decltype(count)::value;
      const RemapGrid grid(sizes, sizes.inner / kCount, kPacksOfRemap<kCount>);
      cuda::launch(remapKernel<T, kCount>, blocksOfThreads(grid.threads),
                   cuda::kThreads, 0, stream, map, grid,
                   Divisor(grid.planesApart + grid.packsApart),
                   static_cast<Pack<kCount, T> *>(y));
    });
  });
}
