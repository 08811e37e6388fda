//===- Tiles.h - Small matrices that stay in the cache ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// A tile is a matrix of floats whose rows are padded to whole vectors. Fused
// kernels copy pieces of their operands into tiles and multiply them there,
// where a library call would cost as much as the product.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CPU_TILES_H
#define PARTITA_KERNELS_CPU_TILES_H

#include "Simd.h"
#include "partita/types.h"

namespace partita::kernels {

/// `count` rounded up to whole vectors.
constexpr std::int64_t wholeVectors(std::int64_t count) {
  return (count + kLanes - 1) / kLanes * kLanes;
}

struct Tile {
  float *data;
  std::int64_t stride;

  float *operator[](std::int64_t row) const { return data + row * stride; }
  /// The tile that begins at this element.
  Tile from(std::int64_t row, std::int64_t column) const {
    return {data + row * stride + column, stride};
  }
};

/// The left factor of a product, which is read one element at a time.
struct Factor {
  const float *data;
  std::int64_t rowStride, columnStride;
};
inline Factor plain(Tile tile) { return {tile.data, tile.stride, 1}; }
inline Factor transposed(Tile tile) { return {tile.data, 1, tile.stride}; }

/// c[m, n] = a[m, k] b[k, n], added to c if `adds`. It also computes the
/// padding of c.
void multiply(Factor a, Tile b, Tile c, std::int64_t m, std::int64_t n,
              std::int64_t k, bool adds);

/// Whether `multiplyBf16` is faster than `multiply` on this processor.
bool hasFastBf16Tiles();
/// Does as `multiply` with factors that it rounds to bf16; `a` is a plain or a
/// transposed tile. It needs `hasFastBf16Tiles()`.
void multiplyBf16(Factor a, Tile b, Tile c, std::int64_t m, std::int64_t n,
                  std::int64_t k, bool adds);

/// Transposes kLanes vectors.
PARTITA_INLINE void transpose(Vector (&rows)[kLanes]) {
#pragma GCC unroll 4
  for (std::int64_t round = 1; round < kLanes; round *= 2) {
    Vector next[kLanes];
#pragma GCC unroll 8
    for (std::int64_t i = 0; i < kLanes / 2; ++i) {
      next[2 * i] = zipLow(rows[i], rows[i + kLanes / 2]);
      next[2 * i + 1] = zipHigh(rows[i], rows[i + kLanes / 2]);
    }
#pragma GCC unroll 16
    for (std::int64_t i = 0; i < kLanes; ++i)
      rows[i] = next[i];
  }
}

/// to = from[rows, columns] transposed; both have padded rows and columns.
void transpose(Tile from, Tile to, std::int64_t rows, std::int64_t columns);

/// Sets the rows [0, rows) to 0.
inline void clear(Tile tile, std::int64_t rows) {
  std::fill_n(tile.data, rows * tile.stride, 0.0f);
}

/// `rows` rows of `columns` elements in a tensor of f32, bf16 or f16.
struct TensorRows {
  DType type;
  std::int64_t offset, stride, rows, columns;
};

/// to = factor * the rows of the tensor, with zeros as padding.
void readRows(const void *tensor, const TensorRows &rows, float factor,
              Tile to);

/// The rows of the tensor = factor * from, rounded to nearest.
void writeRows(Tile from, float factor, void *tensor, const TensorRows &rows);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CPU_TILES_H
