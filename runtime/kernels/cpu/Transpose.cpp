//===- Transpose.cpp - Permutation of axes --------------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Axes that stay neighbours are merged. Then either rows are copied whole, or
// the axis that is contiguous in x and the one that is contiguous in y are
// walked in square tiles, so that both sides use whole cache lines. Short axes
// at the end of y are walked by a table, which saves their loops and divisions.
//
//===----------------------------------------------------------------------===//

#include "Index.h"
#include "KernelState.h"
#include "Parallel.h"
#include "Simd.h"

using namespace partita;
using namespace partita::kernels;

namespace {

/// Elements of 4 bytes of any type.
using Word = std::uint32_t;

/// Rows and columns that a thread transposes at a time.
constexpr std::int64_t kBlock = 64;

/// A table has at most so many entries.
constexpr std::int64_t kMostPieces = 256;

struct TransposeState final : Kernel::State {
  void copyRows(const Word *x, Word *y) const;
  void copyTiles(const Word *x, Word *y) const;

  /// The last axis of y, and the other axis of the tiles: the contiguous one
  /// of x or, where rows are copied, the last but one of y.
  std::int64_t width = 1, widthStride = 1;
  std::int64_t height = 1, heightStride = 0, heightStrideInY = 0;
  /// Where rows are copied, each step of `height` takes those at these offsets.
  Dims pieces = {0};
  /// The remaining axes in the order of y.
  Dims outer, outerStrides, outerStridesInY;
  std::int64_t outerCount = 1;
};

} // namespace

static std::unique_ptr<Kernel::State> prepare(const Dims &shape,
                                              const Dims &perm) {
  checkShape("transpose", shape);
  checkPermutation("transpose", perm, shape.size());
  // The axes of y with their strides in x; neighbours of x merge.
  Dims inX = rowMajorStrides(shape);
  Dims sizes, strides;
  for (std::int64_t axis : perm) {
    if (shape[axis] == 1)
      continue;
    if (!sizes.empty() && strides.back() == shape[axis] * inX[axis]) {
      sizes.back() *= shape[axis];
      strides.back() = inX[axis];
    } else {
      sizes.push_back(shape[axis]);
      strides.push_back(inX[axis]);
    }
  }
  auto state = std::make_unique<TransposeState>();
  if (sizes.empty())
    return state;
  // Tiles that would be mostly empty become rows of one element.
  auto contiguous = std::find(strides.begin(), strides.end(), 1);
  if (strides.back() != 1 && contiguous != strides.end() &&
      sizes.back() * sizes[contiguous - strides.begin()] <= 4 * kLanes) {
    sizes.push_back(1);
    strides.push_back(1);
  }
  Dims inY = rowMajorStrides(sizes);
  while (strides.back() == 1 && sizes.size() > 2 &&
         inY.end()[-3] <= kMostPieces) {
    Dims pieces;
    for (std::int64_t i = 0; i < sizes.end()[-2]; ++i)
      for (std::int64_t offset : state->pieces)
        pieces.push_back(i * strides.end()[-2] + offset);
    state->pieces = pieces;
    for (Dims *each : {&sizes, &strides, &inY})
      each->erase(each->end() - 2);
  }
  std::size_t rank = sizes.size();
  state->width = sizes.back();
  state->widthStride = strides.back();
  std::size_t other = rank - 1;
  if (rank > 1) {
    other = rank - 2;
    for (std::size_t i = 0; i + 1 < rank; ++i)
      if (strides[i] == 1 && strides.back() != 1)
        other = i;
    state->height = sizes[other];
    state->heightStride = strides[other];
    state->heightStrideInY = inY[other];
  }
  for (std::size_t i = 0; i + 1 < rank; ++i) {
    if (i == other)
      continue;
    state->outer.push_back(sizes[i]);
    state->outerStrides.push_back(strides[i]);
    state->outerStridesInY.push_back(inY[i]);
    state->outerCount *= sizes[i];
  }
  return state;
}

static void copyPieces(const Word *x, const Dims &offsets, std::int64_t width,
                       Word *y) {
  if (width == 1) {
    for (std::int64_t offset : offsets)
      *y++ = x[offset];
    return;
  }
  auto *to = reinterpret_cast<float *>(y);
  for (std::int64_t offset : offsets) {
    const auto *from = reinterpret_cast<const float *>(x + offset);
    forEachVector(width, [&](std::int64_t i, auto lanes) {
      store(to + i, load(from + i, lanes), lanes);
    });
    to += width;
  }
}

void TransposeState::copyRows(const Word *x, Word *y) const {
  parallelFor(outerCount * height, width * std::int64_t(pieces.size()),
              [&](std::int64_t begin, std::int64_t end, int) {
                while (begin < end) {
                  std::int64_t block = begin / height, first = begin % height;
                  std::int64_t last = std::min(height, first + end - begin);
                  const Word *from = x + offsetOf(block, outer, outerStrides);
                  Word *to = y + offsetOf(block, outer, outerStridesInY);
                  for (std::int64_t i = first; i < last; ++i)
                    copyPieces(from + i * heightStride, pieces, width,
                               to + i * heightStrideInY);
                  begin += last - first;
                }
              });
}

/// y[i * yStride + j] = x[j * xStride + i] for up to kLanes rows and columns.
template <typename Count>
static void transposeTile(const float *x, std::int64_t xStride, float *y,
                          std::int64_t yStride, Count rows, Count columns) {
  Vector tile[kLanes];
#pragma GCC unroll 16
  for (std::int64_t j = 0; j < kLanes; ++j)
    tile[j] = j < columns ? load(x + j * xStride, rows) : Vector{};
  transposeLanes(tile);
#pragma GCC unroll 16
  for (std::int64_t i = 0; i < kLanes; ++i)
    if (i < rows)
      store(y + i * yStride, tile[i], columns);
}

/// The same for any number of them. Moving floats keeps all their bits.
static void transposeBlock(const Word *x, std::int64_t xStride, Word *y,
                           std::int64_t yStride, std::int64_t rows,
                           std::int64_t columns) {
  // Most of each vector would be empty.
  if (columns < 4) {
    for (std::int64_t j = 0; j < columns; ++j)
      for (std::int64_t i = 0; i < rows; ++i)
        y[i * yStride + j] = x[j * xStride + i];
    return;
  }
  for (std::int64_t i = 0; i < rows; i += kLanes)
    for (std::int64_t j = 0; j < columns; j += kLanes) {
      auto *from = reinterpret_cast<const float *>(x + j * xStride + i);
      auto *to = reinterpret_cast<float *>(y + i * yStride + j);
      if (i + kLanes <= rows && j + kLanes <= columns)
        transposeTile(from, xStride, to, yStride, AllLanes(), AllLanes());
      else
        transposeTile(from, xStride, to, yStride, std::min(kLanes, rows - i),
                      std::min(kLanes, columns - j));
    }
}

void TransposeState::copyTiles(const Word *x, Word *y) const {
  std::int64_t down = piecesOf(height, kBlock),
               across = piecesOf(width, kBlock);
  parallelFor(outerCount * down * across,
              std::min(height, kBlock) * std::min(width, kBlock),
              [&](std::int64_t begin, std::int64_t end, int) {
                for (std::int64_t i = begin; i < end; ++i) {
                  std::int64_t matrix = i / (down * across);
                  std::int64_t row = i / across % down * kBlock,
                               column = i % across * kBlock;
                  transposeBlock(x + offsetOf(matrix, outer, outerStrides) +
                                     column * widthStride + row,
                                 widthStride,
                                 y + offsetOf(matrix, outer, outerStridesInY) +
                                     row * heightStrideInY + column,
                                 heightStrideInY,
                                 std::min(kBlock, height - row),
                                 std::min(kBlock, width - column));
                }
              });
}

Transpose::Transpose(Device &, Dims shape, Dims perm)
    : Kernel(prepare(shape, perm)) {}

void Transpose::operator()(Stream &stream, const void *x, void *y) const {
  const auto &transpose = as<TransposeState>(state);
  stream.run("transpose", [&transpose, x, y] {
    auto *from = static_cast<const Word *>(x);
    auto *to = static_cast<Word *>(y);
    if (transpose.widthStride == 1)
      transpose.copyRows(from, to);
    else
      transpose.copyTiles(from, to);
  });
}
