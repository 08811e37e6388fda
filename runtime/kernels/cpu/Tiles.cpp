//===- Tiles.cpp - Small matrices that stay in the cache ------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "Tiles.h"

#include <array>

using namespace partita;
using namespace partita::kernels;

//===----------------------------------------------------------------------===//
// Products
//===----------------------------------------------------------------------===//

/// The piece of a product that is summed in registers: 24 of the 32 that
/// AVX-512 has, otherwise 12 of 16.
constexpr std::int64_t kRows = 6;
constexpr std::int64_t kVectors = kLanes == 16 ? 4 : 2;

/// An element of a factor is a float, or has the bits of two numbers in bf16.
enum class Terms { floats, pairs };

template <Terms kTerms>
static PARTITA_INLINE Vector addProduct(Vector sum, float a, Vector b) {
#ifdef __AVX512F__
  // An intrinsic would need a library of its own for these processors.
  if constexpr (kTerms == Terms::pairs) {
    asm("vdpbf16ps %2, %1, %0" : "+v"(sum) : "v"(b), "v"(_mm512_set1_ps(a)));
    return sum;
  }
#endif
  return sum + a * b;
}

/// Computes `pieces` pieces, one below the other.
template <Terms kTerms, int kM, int kN>
static void multiplyPieces(const Factor &a, Tile b, Tile c, std::int64_t pieces,
                           std::int64_t k, bool adds) {
  const std::int64_t down = a.rowStride, right = a.columnStride;
  const float *first = a.data;
  for (; pieces > 0; --pieces, first += kM * down, c = c.from(kM, 0)) {
    Vector sums[kM][kN] = {};
    const float *column = first, *row = b.data;
    for (std::int64_t l = 0; l < k; ++l, column += right, row += b.stride) {
      Vector vectors[kN];
#pragma GCC unroll 4
      for (int j = 0; j < kN; ++j)
        vectors[j] = load(row + j * kLanes);
#pragma GCC unroll 6
      for (int i = 0; i < kM; ++i)
#pragma GCC unroll 4
        for (int j = 0; j < kN; ++j)
          sums[i][j] =
              addProduct<kTerms>(sums[i][j], column[i * down], vectors[j]);
    }
#pragma GCC unroll 6
    for (int i = 0; i < kM; ++i)
#pragma GCC unroll 4
      for (int j = 0; j < kN; ++j) {
        float *to = c[i] + j * kLanes;
        store(to, adds ? load(to) + sums[i][j] : sums[i][j]);
      }
  }
}

template <Terms kTerms, std::size_t... kIndex>
static constexpr auto allPieces(std::index_sequence<kIndex...> /*shapes*/) {
  return std::array{
      &multiplyPieces<kTerms, kIndex % kRows + 1, kIndex / kRows + 1>...};
}

template <Terms kTerms>
static void multiplyTiles(Factor a, Tile b, Tile c, std::int64_t m,
                          std::int64_t n, std::int64_t k, bool adds) {
  static constexpr auto kPieces =
      allPieces<kTerms>(std::make_index_sequence<kRows * kVectors>());
  // One or two rows are too few sums to hide the latency of an addition, so
  // the last two pieces share their rows.
  std::int64_t whole = m / kRows, rest = m % kRows, half = 0;
  if (whole > 0 && (rest == 1 || rest == 2)) {
    --whole;
    half = 4;
    rest += kRows - half;
  }
  for (std::int64_t j = 0; j < n; j += kVectors * kLanes) {
    std::int64_t vectors = std::min(kVectors, wholeVectors(n - j) / kLanes);
    std::int64_t i = 0;
    auto run = [&](std::int64_t rows, std::int64_t pieces) {
      if (rows * pieces == 0)
        return;
      kPieces[(vectors - 1) * kRows + rows - 1](
          {a.data + i * a.rowStride, a.rowStride, a.columnStride}, b.from(0, j),
          c.from(i, j), pieces, k, adds);
      i += rows * pieces;
    };
    run(kRows, whole);
    run(half, 1);
    run(rest, 1);
  }
}

void kernels::multiply(Factor a, Tile b, Tile c, std::int64_t m, std::int64_t n,
                       std::int64_t k, bool adds) {
  multiplyTiles<Terms::floats>(a, b, c, m, n, k, adds);
}

bool kernels::hasFastBf16Tiles() {
#ifdef __AVX512F__
  // Intel's processors multiply pairs no faster than twice as many floats.
  return __builtin_cpu_is("amd") && __builtin_cpu_supports("avx512bf16");
#else
  return false;
#endif
}

/// Rounds both to bf16, ties away from 0, and joins them lane by lane.
static PARTITA_INLINE Vector pairsOf(Vector low, Vector high) {
  return reinterpret_cast<Vector>(
      (reinterpret_cast<Words>(low) + 0x8000u) >> 16 |
      ((reinterpret_cast<Words>(high) + 0x8000u) & 0xFFFF0000u));
}

/// Pairs the first half of the rows with the second.
static void pairRows(const float *from, std::int64_t stride, std::int64_t rows,
                     std::int64_t columns, Tile to) {
  const std::int64_t half = (rows + 1) / 2;
  for (std::int64_t i = 0; i < half; ++i, from += stride)
    for (std::int64_t j = 0; j < columns; j += kLanes)
      store(to[i] + j, pairsOf(load(from + j),
                               i + half < rows ? load(from + half * stride + j)
                                               : Vector{}));
}

/// Pairs the first half of the columns with the second.
static void pairColumns(const float *from, std::int64_t stride,
                        std::int64_t rows, std::int64_t columns, Tile to) {
  const std::int64_t half = (columns + 1) / 2;
  for (std::int64_t i = 0; i < rows; ++i, from += stride)
    forEachVector(half, [&](std::int64_t j, auto lanes) {
      const auto partners = std::min<std::int64_t>(lanes, columns - half - j);
      store(to[i] + j,
            pairsOf(load(from + j, lanes), load(from + half + j, partners)));
    });
}

// One instruction adds two products to each lane of a sum. So both factors are
// copied in blocks, with two terms in the place of each float: of 5 terms, the
// pairs are (0, 3), (1, 4), and 2 with a zero. Any pairing gives the same sum,
// and this one needs no shuffle.
void kernels::multiplyBf16(Factor a, Tile b, Tile c, std::int64_t m,
                           std::int64_t n, std::int64_t k, bool adds) {
  constexpr std::int64_t kBlock = 64;
  alignas(64) float leftData[kBlock * kBlock / 2],
      rightData[kBlock * kBlock / 2];
  const bool isPlain = a.columnStride == 1;
  const Tile left = {leftData, isPlain ? kBlock / 2 : kBlock};
  const Tile right = {rightData, kBlock};
  for (std::int64_t l = 0; l == 0 || l < k; l += kBlock) {
    const std::int64_t terms = std::min(kBlock, k - l);
    for (std::int64_t j = 0; j < n; j += kBlock) {
      const std::int64_t columns = std::min(kBlock, n - j);
      pairRows(b[l] + j, b.stride, terms, columns, right);
      for (std::int64_t i = 0; i < m; i += kBlock) {
        const std::int64_t rows = std::min(kBlock, m - i);
        const float *first = a.data + i * a.rowStride + l * a.columnStride;
        if (isPlain)
          pairColumns(first, a.rowStride, rows, terms, left);
        else
          pairRows(first, a.columnStride, terms, rows, left);
        multiplyTiles<Terms::pairs>(isPlain ? plain(left) : transposed(left),
                                    right, c.from(i, j), rows, columns,
                                    (terms + 1) / 2, adds || l > 0);
      }
    }
  }
}

void kernels::transpose(Tile from, Tile to, std::int64_t rows,
                        std::int64_t columns) {
  for (std::int64_t i = 0; i < rows; i += kLanes)
    for (std::int64_t j = 0; j < columns; j += kLanes) {
      Vector square[kLanes];
#pragma GCC unroll 16
      for (std::int64_t l = 0; l < kLanes; ++l)
        square[l] = load(from[i + l] + j);
      transpose(square);
#pragma GCC unroll 16
      for (std::int64_t l = 0; l < kLanes; ++l)
        store(to[j + l] + i, square[l]);
    }
}

//===----------------------------------------------------------------------===//
// Rows of tensors
//===----------------------------------------------------------------------===//

namespace {

typedef std::uint16_t Halves __attribute__((vector_size(sizeof(Vector) / 2)));

PARTITA_INLINE Words bitsOf(Vector v) { return reinterpret_cast<Words>(v); }
PARTITA_INLINE Vector floatsOf(Words w) { return reinterpret_cast<Vector>(w); }

struct Bf16 {
  PARTITA_INLINE static Vector widen(Words bits) {
    return floatsOf(bits << 16);
  }
  PARTITA_INLINE static Words narrow(Vector v) {
    Words bits = bitsOf(v);
    Words rounded = (bits + 0x7FFF + (bits >> 16 & 1)) >> 16;
    return (bits & 0x7FFFFFFF) > 0x7F800000 ? Words{} + 0x7FFF : rounded;
  }
};

struct F16 {
  PARTITA_INLINE static Vector widen(Words bits) {
    Words size = bits & 0x7FFF;
    // Below 2^-14 the bits count multiples of 2^-24, the spacing at 0.5.
    Words small = bitsOf(floatsOf(size + 0x3F000000) - 0.5f);
    Words large = (size << 13) + 0x38000000;
    large = size >= 0x7C00 ? large | 0x7F800000 : large;
    return floatsOf((size < 0x400 ? small : large) | (bits & 0x8000) << 16);
  }
  PARTITA_INLINE static Words narrow(Vector v) {
    Words size = bitsOf(v) & 0x7FFFFFFF;
    Words small = bitsOf(floatsOf(size) + 0.5f) - 0x3F000000;
    Words large = (size + 0xFFF + (size >> 13 & 1) - 0x38000000) >> 13;
    large = size >= 0x477FF000 ? Words{} + 0x7C00 : large;
    large = size > 0x7F800000 ? Words{} + 0x7FFF : large;
    return (size < 0x38800000 ? small : large) | (bitsOf(v) >> 16 & 0x8000);
  }
};

/// Loads and stores `count` <= kLanes elements.
template <typename Format> struct Narrow {
  using Element = std::uint16_t;
  PARTITA_INLINE static Vector read(const Element *from, std::int64_t count) {
    Halves halves = {};
    std::memcpy(&halves, from, count * sizeof(Element));
    return Format::widen(__builtin_convertvector(halves, Words));
  }
  PARTITA_INLINE static void write(Element *to, Vector v, std::int64_t count) {
    Halves halves = __builtin_convertvector(Format::narrow(v), Halves);
    std::memcpy(to, &halves, count * sizeof(Element));
  }
};

struct Wide {
  using Element = float;
  PARTITA_INLINE static Vector read(const float *from, std::int64_t count) {
    return count == kLanes ? load(from) : load(from, count);
  }
  PARTITA_INLINE static void write(float *to, Vector v, std::int64_t count) {
    count == kLanes ? store(to, v) : store(to, v, count);
  }
};

/// Rows that lie pages apart are not prefetched by the processor.
template <typename Element>
PARTITA_INLINE void prefetchAhead(const Element *row, std::int64_t i,
                                  const TensorRows &rows) {
  constexpr std::int64_t kAhead = 8, kLine = 64 / sizeof(Element);
  if (i + kAhead < rows.rows)
    for (std::int64_t j = 0; j < rows.columns; j += kLine)
      __builtin_prefetch(row + kAhead * rows.stride + j);
}

template <typename Body> void withAccess(DType type, const Body &body) {
  if (type == DType::f32)
    body(Wide());
  else if (type == DType::bf16)
    body(Narrow<Bf16>());
  else
    body(Narrow<F16>());
}

} // namespace

void kernels::readRows(const void *tensor, const TensorRows &rows, float factor,
                       Tile to) {
  withAccess(rows.type, [=](auto access) {
    using Element = typename decltype(access)::Element;
    for (std::int64_t i = 0; i < rows.rows && rows.columns > 0; ++i) {
      const Element *row =
          static_cast<const Element *>(tensor) + rows.offset + i * rows.stride;
      prefetchAhead(row, i, rows);
      std::int64_t j = 0;
      for (; j + kLanes <= rows.columns; j += kLanes)
        store(to[i] + j, factor * access.read(row + j, kLanes));
      if (j < rows.columns)
        store(to[i] + j, factor * access.read(row + j, rows.columns - j));
    }
  });
}

void kernels::writeRows(Tile from, float factor, void *tensor,
                        const TensorRows &rows) {
  withAccess(rows.type, [=](auto access) {
    using Element = typename decltype(access)::Element;
    for (std::int64_t i = 0; i < rows.rows && rows.columns > 0; ++i) {
      Element *row =
          static_cast<Element *>(tensor) + rows.offset + i * rows.stride;
      prefetchAhead(row, i, rows);
      std::int64_t j = 0;
      for (; j + kLanes <= rows.columns; j += kLanes)
        access.write(row + j, factor * load(from[i] + j), kLanes);
      if (j < rows.columns)
        access.write(row + j, factor * load(from[i] + j), rows.columns - j);
    }
  });
}
