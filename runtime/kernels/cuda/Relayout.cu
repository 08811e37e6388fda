//===- Relayout.cu - Images in another order and type -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A block moves tiles of channels and cells through shared memory: neighbouring
// threads read neighbours of x and write neighbours of y, in whichever order
// these lie.
//
//===----------------------------------------------------------------------===//

#include "Relayout.h"

#include "Packs.h"

using namespace partita;
using namespace partita::kernels;

namespace {

/// Threads of a block: a row of a tile each, kTile / kRows times.
constexpr int kTile = 32;
constexpr int kRows = 8;

/// The cell of x that cell `cell` of y is; -1 for none.
__device__ std::int64_t sourceOf(const Relayout &change, std::int64_t cell) {
  if (!change.isPadded)
    return cell;
  auto at = static_cast<int>(cell);
  int width = at % change.to[2], rest = at / change.to[2];
  int height = rest % change.to[1], depth = rest / change.to[1];
  width -= change.low[2];
  height -= change.low[1];
  depth -= change.low[0];
  bool isInside = width >= 0 && width < change.from[2] && height >= 0 &&
                  height < change.from[1] && depth >= 0 &&
                  depth < change.from[0];
  return isInside ? (std::int64_t(depth) * change.from[1] + height) *
                            change.from[2] +
                        width
                  : -1;
}

__global__ void relayoutKernel(Relayout change, Packs x, Packs y, bool adds) {
  // One column more than needed puts the elements of a column into different
  // banks.
  __shared__ float tile[kTile][kTile + 1];
  int column = static_cast<int>(threadIdx.x);
  int firstRow = static_cast<int>(threadIdx.y);
  std::int64_t across = (change.toCells + kTile - 1) / kTile;
  std::int64_t down = (change.channels + kTile - 1) / kTile;
  std::int64_t count = change.images * across * down;
  for (std::int64_t i = blockIdx.x; i < count; i += gridDim.x) {
    std::int64_t image = i / (across * down), place = i % (across * down);
    std::int64_t firstChannel = place / across * kTile;
    std::int64_t firstCell = place % across * kTile;
    std::int64_t from = image * change.channels * change.fromPitch;
    std::int64_t to = image * change.channels * change.toPitch;
    for (int row = firstRow; row < kTile; row += kRows) {
      int inTile = change.fromLast ? row : column;
      std::int64_t channel = firstChannel + (change.fromLast ? column : row);
      if (channel >= change.channels || firstCell + inTile >= change.toCells)
        continue;
      std::int64_t cell = sourceOf(change, firstCell + inTile);
      std::int64_t at = change.fromLast ? cell * change.channels + channel
                                        : channel * change.fromPitch + cell;
      tile[channel - firstChannel][inTile] =
          cell < 0 ? 0.0f : x.load<1>(from + at).at[0];
    }
    __syncthreads();
    for (int row = firstRow; row < kTile; row += kRows) {
      int inTile = change.toLast ? row : column;
      std::int64_t channel = firstChannel + (change.toLast ? column : row);
      std::int64_t cell = firstCell + inTile;
      if (channel >= change.channels || cell >= change.toCells)
        continue;
      std::int64_t at = to + (change.toLast ? cell * change.channels + channel
                                            : channel * change.toPitch + cell);
      float value = tile[channel - firstChannel][inTile];
      y.store(at, Pack<1>{{adds ? y.load<1>(at).at[0] + value : value}});
    }
    __syncthreads();
  }
}

__global__ void convertKernel(std::int64_t count, Packs x, Packs y) {
  for (std::int64_t i = cuda::firstIndex(); i < count; i += cuda::indexStride())
    y.store(i, x.load<1>(i));
}

} // namespace

Relayout::Relayout(std::int64_t images, std::int64_t channels,
                   const Dims &fromDims, const Dims &toDims, const Dims &lows,
                   bool fromLast, bool toLast)
    : images(images), channels(channels), fromLast(fromLast), toLast(toLast) {
  std::size_t missing = 3 - fromDims.size();
  for (std::size_t i = 0; i < fromDims.size(); ++i) {
    from[missing + i] = static_cast<int>(fromDims[i]);
    to[missing + i] = static_cast<int>(toDims[i]);
    low[missing + i] = static_cast<int>(lows[i]);
    fromCells *= fromDims[i];
    toCells *= toDims[i];
    isPadded |= lows[i] != 0 || fromDims[i] != toDims[i];
  }
  fromPitch = fromCells;
  toPitch = toCells;
}

Relayout Relayout::inverse() const {
  Relayout back = *this;
  std::swap(back.from, back.to);
  std::swap(back.fromCells, back.toCells);
  std::swap(back.fromPitch, back.toPitch);
  std::swap(back.fromLast, back.toLast);
  for (int &each : back.low)
    each = -each;
  return back;
}

void kernels::relayout(Stream &stream, const Relayout &change, DType xType,
                       const void *x, DType yType, void *y, Store store) {
  if (change.isNothing() && store != Store::add)
    return convert(stream, change.toCount(), xType, x, yType, y);
  std::int64_t tiles = change.images * ((change.toCells + kTile - 1) / kTile) *
                       ((change.channels + kTile - 1) / kTile);
  cuda::launch(relayoutKernel, cuda::blocksFor(tiles, 1), dim3(kTile, kRows), 0,
               stream, change, Packs(x, xType), Packs(y, yType),
               store == Store::add);
}

void kernels::convert(Stream &stream, std::int64_t count, DType xType,
                      const void *x, DType yType, void *y) {
  cuda::launch(convertKernel, cuda::blocksFor(count), cuda::kThreads, 0, stream,
               count, Packs(x, xType), Packs(y, yType));
}
