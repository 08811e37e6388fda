//===- Remap.cpp - Constant sparse maps along an axis ---------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The table is read once for several planes. Consecutive rows that only copy
// consecutive rows, as most of a padding or a roll do, are copied together.
//
//===----------------------------------------------------------------------===//

#include "../RemapRows.h"
#include "KernelState.h"

#include <cstring>

using namespace partita;
using namespace partita::kernels;

namespace {

struct RemapState final : Kernel::State {
  RemapSizes sizes;
  DType type = DType::f32;
};

/// Computes the planes [first, first + planes) of the result.
template <typename T> class RemapPlanes {
public:
  /// More planes would evict each other from the first-level cache.
  static constexpr std::int64_t kMostPlanes = 8;

  RemapPlanes(const RemapSizes &sizes, const RemapRows &map, std::int64_t first,
              T *y)
      : map(map), first(first),
        planes(std::min(kMostPlanes, sizes.outer - first)), inner(sizes.inner),
        pitch(sizes.rows * inner), y(y + first * pitch) {}

  void run(std::int64_t begin, std::int64_t end) const {
    for (std::int64_t row = begin; row < end;) {
      std::int64_t copied = copyRows(row, end);
      if (copied == 0)
        inner == 1 ? sumElements(row) : sumRows(row);
      row += std::max<std::int64_t>(copied, 1);
    }
  }

private:
  bool isCopy(std::int64_t row) const {
    return map.offsets[row + 1] == map.offsets[row] + 1 &&
           map.weightOf(map.offsets[row]) == 1;
  }

  const T *rowOf(const RemapSource &source, std::int64_t plane,
                 std::int64_t index) const {
    return static_cast<const T *>(source.data) +
           ((first + plane) * source.held + index - source.start) * inner;
  }

  /// Returns how many rows from `row` on it has copied.
  std::int64_t copyRows(std::int64_t row, std::int64_t end) const {
    if (!isCopy(row))
      return 0;
    std::int64_t index = map.table[map.offsets[row]], count = 1;
    RemapSource source = map.sourceOf(index);
    if (!source.data)
      return 0;
    std::int64_t most = std::min(end - row, source.start + source.held - index);
    while (count < most && isCopy(row + count) &&
           map.table[map.offsets[row + count]] == index + count)
      ++count;
    for (std::int64_t plane = 0; plane < planes; ++plane)
      std::memcpy(y + plane * pitch + row * inner, rowOf(source, plane, index),
                  std::size_t(count * inner) * sizeof(T));
    return count;
  }

  void sumElements(std::int64_t row) const {
    float sums[kMostPlanes] = {};
    for (std::int32_t e = map.offsets[row]; e < map.offsets[row + 1]; ++e) {
      RemapSource source = map.sourceOf(map.table[e]);
      float weight = map.weightOf(e);
      for (std::int64_t plane = 0; plane < planes; ++plane)
        sums[plane] += source.data
                           ? weight * float(*rowOf(source, plane, map.table[e]))
                           : NAN;
    }
    for (std::int64_t plane = 0; plane < planes; ++plane)
      y[plane * pitch + row] = T(sums[plane]);
  }

  void sumRows(std::int64_t row) const {
    constexpr std::int64_t kStrip = 256;
    for (std::int64_t plane = 0; plane < planes; ++plane)
      for (std::int64_t column = 0; column < inner; column += kStrip) {
        std::int64_t width = std::min(kStrip, inner - column);
        float sums[kStrip];
        std::fill_n(sums, width, 0.0f);
        for (std::int32_t e = map.offsets[row]; e < map.offsets[row + 1]; ++e) {
          RemapSource source = map.sourceOf(map.table[e]);
          if (!source.data) {
            std::fill_n(sums, width, NAN);
            continue;
          }
          const T *x = rowOf(source, plane, map.table[e]) + column;
          float weight = map.weightOf(e);
          for (std::int64_t i = 0; i < width; ++i)
            sums[i] += weight * float(x[i]);
        }
        T *to = y + plane * pitch + row * inner + column;
        for (std::int64_t i = 0; i < width; ++i)
          to[i] = T(sums[i]);
      }
  }

  const RemapRows &map;
  std::int64_t first, planes, inner, pitch;
  T *y;
};

template <typename T>
void remapAll(const RemapSizes &sizes, const RemapRows &map, T *y) {
  constexpr std::int64_t kPlanes = RemapPlanes<T>::kMostPlanes;
  std::int64_t rows = sizes.inner == 0 ? 0 : sizes.rows;
  parallelFor(piecesOf(sizes.outer, kPlanes) * rows,
              std::min(kPlanes, sizes.outer) * sizes.inner,
              [&](std::int64_t begin, std::int64_t end, int) {
                for (std::int64_t group = begin / rows; group * rows < end;
                     ++group)
                  RemapPlanes<T>(sizes, map, group * kPlanes, y)
                      .run(std::max<std::int64_t>(begin - group * rows, 0),
                           std::min(end - group * rows, rows));
              });
}

std::unique_ptr<Kernel::State> prepareRemap(const RemapSizes &sizes,
                                            DType type) {
  checkRemap(sizes, type, /*hasF16=*/false);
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
  RemapRows map(remap.sizes, sources, table, weights);
  stream.run("remap", [&remap, map, y] {
    if (remap.type == DType::bf16)
      remapAll(remap.sizes, map, static_cast<bfloat16 *>(y));
    else
      remapAll(remap.sizes, map, static_cast<float *>(y));
  });
}
