//===- Simd.h - Vectors and arithmetic inside vector loops ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// As many floats at a time as a register of the processor holds, in the
// compilers' own vector types. Wider ones would be right everywhere, too, but
// GCC computes some of their operations lane by lane: up to 30 times slower.
// Only the loads and stores of a part of a vector know a processor.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CPU_SIMD_H
#define PARTITA_KERNELS_CPU_SIMD_H

#include "partita/half.h"
#include "partita/vector_math.h"

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <utility>
#ifdef __AVX2__
#include <immintrin.h>
#endif

namespace partita::kernels {

/// Floats of a vector.
#if defined(__AVX512F__)
constexpr std::int64_t kLanes = 16;
#elif defined(__AVX__)
constexpr std::int64_t kLanes = 8;
#else
constexpr std::int64_t kLanes = 4;
#endif
using Lanes = std::make_index_sequence<kLanes>;
using HalfOfLanes = std::make_index_sequence<kLanes / 2>;

typedef float Vector __attribute__((vector_size(kLanes * sizeof(float))));
/// The result of comparing vectors: all bits of a lane are set where it holds.
typedef std::int32_t Mask __attribute__((vector_size(kLanes * sizeof(float))));

// Everything that takes or returns a vector is inlined: there is no common
// calling convention for vectors wider than the processor's registers.
#define PARTITA_INLINE __attribute__((always_inline)) inline

PARTITA_INLINE Vector load(const float *from) {
  Vector v;
  std::memcpy(&v, from, sizeof(v));
  return v;
}

PARTITA_INLINE void store(float *to, Vector v) {
  std::memcpy(to, &v, sizeof(v));
}

/// The first `count` <= kLanes floats, zeros behind them.
PARTITA_INLINE Vector load(const float *from, std::int64_t count) {
#ifdef __AVX512F__
  auto mask = static_cast<__mmask16>((1u << count) - 1);
  return reinterpret_cast<Vector>(_mm512_maskz_loadu_ps(mask, from));
#elif defined(__AVX2__)
  const __m256i index = _mm256_setr_epi32(0, 1, 2, 3, 4, 5, 6, 7);
  auto end = _mm256_set1_epi32(static_cast<std::int32_t>(count));
  return reinterpret_cast<Vector>(
      _mm256_maskload_ps(from, _mm256_cmpgt_epi32(end, index)));
#else
  Vector v = {};
  for (std::int64_t i = 0; i < count; ++i)
    v[i] = from[i];
  return v;
#endif
}

/// Stores the first `count` <= kLanes floats.
PARTITA_INLINE void store(float *to, Vector v, std::int64_t count) {
#ifdef __AVX512F__
  auto mask = static_cast<__mmask16>((1u << count) - 1);
  _mm512_mask_storeu_ps(to, mask, reinterpret_cast<__m512>(v));
#else
  if (count == kLanes)
    return store(to, v);
  float all[kLanes];
  store(all, v);
  // Pieces whose sizes the compiler knows; masked stores of AVX2 are slow.
  const float *from = all;
  for (std::int64_t size : {4, 2, 1})
    if (count & size) {
      std::memcpy(to, from, static_cast<std::size_t>(size) * sizeof(float));
      to += size;
      from += size;
    }
#endif
}

typedef std::uint32_t Words __attribute__((vector_size(sizeof(Vector))));
typedef std::uint16_t HalfWords
    __attribute__((vector_size(sizeof(Vector) / 2)));

PARTITA_INLINE Vector load(const bfloat16 *from) {
  // GCC would widen the halves of a vector one by one.
#ifdef __AVX512F__
  auto words = reinterpret_cast<Words>(_mm512_maskz_cvtepu16_epi32(
      0xFFFF, _mm256_loadu_si256(reinterpret_cast<const __m256i *>(from))));
#elif defined(__AVX2__)
  auto words = reinterpret_cast<Words>(_mm256_cvtepu16_epi32(
      _mm_loadu_si128(reinterpret_cast<const __m128i *>(from))));
#else
  HalfWords halves;
  std::memcpy(&halves, from, sizeof(halves));
  Words words = __builtin_convertvector(halves, Words);
#endif
  return reinterpret_cast<Vector>(words << 16);
}

PARTITA_INLINE Vector load(const bfloat16 *from, std::int64_t count) {
  if (count == kLanes)
    return load(from);
#ifdef __AVX512F__
  auto mask = static_cast<__mmask16>((1u << count) - 1);
  auto words = reinterpret_cast<Words>(
      _mm512_maskz_cvtepu16_epi32(mask, _mm256_maskz_loadu_epi16(mask, from)));
  return reinterpret_cast<Vector>(words << 16);
#else
  bfloat16 all[kLanes] = {};
  std::copy_n(from, count, all);
  return load(all);
#endif
}

/// Rounds as the constructor of bfloat16.
PARTITA_INLINE void store(bfloat16 *to, Vector v, std::int64_t count = kLanes) {
  auto words = reinterpret_cast<Words>(v);
  // Only NaN differs from itself.
  words = v != v // NOLINT(misc-redundant-expression)
              ? words | 0x400000u
              : words + 0x7FFFu + (words >> 16 & 1u);
  HalfWords halves = __builtin_convertvector(words >> 16, HalfWords);
  if (count == kLanes) {
    std::memcpy(static_cast<void *>(to), &halves, sizeof(halves));
    return;
  }
#ifdef __AVX512F__
  _mm256_mask_storeu_epi16(to, static_cast<__mmask16>((1u << count) - 1),
                           reinterpret_cast<__m256i>(halves));
#else
  for (std::int64_t i = 0; i < count; ++i)
    to[i].bits = halves[i];
#endif
}

/// The count of a whole vector, for which loads need no mask.
using AllLanes = std::integral_constant<std::int64_t, kLanes>;

PARTITA_INLINE Vector load(const float *from, AllLanes /*count*/) {
  return load(from);
}

/// Calls visit(first, lanes) for the vectors that cover [0, count).
template <typename Visit>
PARTITA_INLINE void forEachVector(std::int64_t count, const Visit &visit) {
  std::int64_t i = 0;
  for (; i + kLanes <= count; i += kLanes)
    visit(i, AllLanes());
  if (i < count)
    visit(i, count - i);
}

template <std::size_t kFirst, std::size_t... kIndex>
PARTITA_INLINE Vector everySecond(Vector a, Vector b,
                                  std::index_sequence<kIndex...> /*lanes*/) {
  return __builtin_shufflevector(a, b, (kFirst + 2 * kIndex)...);
}

/// Lanes 0, 2, 4, ... of the floats in a and b, one behind the other.
PARTITA_INLINE Vector evenLanes(Vector a, Vector b) {
  return everySecond<0>(a, b, Lanes());
}

/// Lanes 1, 3, 5, ... of the floats in a and b.
PARTITA_INLINE Vector oddLanes(Vector a, Vector b) {
  return everySecond<1>(a, b, Lanes());
}

/// from[0], from[kStride], from[2 * kStride], ...: `count` <= kLanes of them,
/// and nothing behind the last one is read.
template <int kStride>
PARTITA_INLINE Vector loadStrided(const float *from, std::int64_t count) {
  static_assert(kStride == 1 || kStride == 2);
  if (kStride == 1)
    return load(from, count);
  if (count == kLanes)
    return evenLanes(load(from), load(from + kLanes, kLanes - 1));
  std::int64_t cells = 2 * count - 1;
  return evenLanes(
      load(from, std::min(cells, kLanes)),
      load(from + kLanes, std::max(cells - kLanes, std::int64_t(0))));
}

template <std::size_t kFirst, std::size_t... kIndex>
PARTITA_INLINE Vector zip(Vector a, Vector b,
                          std::index_sequence<kIndex...> /*lanes*/) {
  return __builtin_shufflevector(
      a, b, (kFirst + kIndex / 2 + kIndex % 2 * kLanes)...);
}

/// The first and the second half of a0, b0, a1, b1, ...
PARTITA_INLINE Vector zipLow(Vector a, Vector b) {
  return zip<0>(a, b, Lanes());
}
PARTITA_INLINE Vector zipHigh(Vector a, Vector b) {
  return zip<kLanes / 2>(a, b, Lanes());
}

/// Lane j of vector i changes places with lane i of vector j.
PARTITA_INLINE void transposeLanes(Vector (&rows)[kLanes]) {
#pragma GCC unroll 4
  for (std::int64_t done = 1; done < kLanes; done *= 2) {
    Vector zipped[kLanes];
#pragma GCC unroll 8
    for (std::int64_t i = 0; i < kLanes / 2; ++i) {
      zipped[2 * i] = zipLow(rows[i], rows[i + kLanes / 2]);
      zipped[2 * i + 1] = zipHigh(rows[i], rows[i + kLanes / 2]);
    }
#pragma GCC unroll 16
    for (std::int64_t i = 0; i < kLanes; ++i)
      rows[i] = zipped[i];
  }
}

template <std::size_t... kIndex>
PARTITA_INLINE Mask numbersOf(std::index_sequence<kIndex...> /*lanes*/) {
  return Mask{static_cast<std::int32_t>(kIndex)...};
}

/// v in the first `count` lanes, zeros behind them.
PARTITA_INLINE Vector firstLanes(Vector v, std::int64_t count) {
  return numbersOf(Lanes()) < static_cast<std::int32_t>(count) ? v : Vector{};
}

/// Whether a value takes the place of the largest so far: the first maximum
/// stays, NaN wins. For floats and vectors.
PARTITA_INLINE bool isBetter(float value, float best) {
  return static_cast<bool>((value > best) | __builtin_isnan(value));
}
PARTITA_INLINE Mask isBetter(Vector value, Vector best) {
  // Only NaN differs from itself.
  return (value > best) | (value != value); // NOLINT(misc-redundant-expression)
}

template <std::size_t... kIndex>
PARTITA_INLINE double sumOf(Vector v, std::index_sequence<kIndex...> /*half*/) {
  constexpr std::size_t kHalf = kLanes / 2;
  typedef float Half __attribute__((vector_size(kLanes / 2 * sizeof(float))));
  typedef double Doubles
      __attribute__((vector_size(kLanes / 2 * sizeof(double))));
  Half low = __builtin_shufflevector(v, v, kIndex...);
  Half high = __builtin_shufflevector(v, v, (kHalf + kIndex)...);
  Doubles sums = __builtin_convertvector(low, Doubles) +
                 __builtin_convertvector(high, Doubles);
  double all[kHalf];
  std::memcpy(all, &sums, sizeof(all));
  for (std::size_t size = kHalf / 2; size > 0; size /= 2)
    for (std::size_t i = 0; i < size; ++i)
      all[i] += all[i + size];
  return all[0];
}

/// The sum of the lanes in double.
PARTITA_INLINE double sumOf(Vector v) { return sumOf(v, HalfOfLanes()); }

/// A sum as exact as one of doubles at the speed of floats: each lane adds a
/// few floats before the lanes are added to a double.
class LongSum {
public:
  /// Adds term(row[i]...) for i in [0, count); `term` takes and returns
  /// vectors.
  template <typename Term, typename... Rows>
  PARTITA_INLINE void add(std::int64_t count, const Term &term,
                          const Rows *...rows) {
    std::int64_t i = 0;
    while (i + 4 * kLanes <= count) {
      std::int64_t rounds =
          std::min(kRounds - pending, (count - i) / (4 * kLanes));
      Vector s0 = lanes[0], s1 = lanes[1], s2 = lanes[2], s3 = lanes[3];
      for (std::int64_t end = i + rounds * 4 * kLanes; i < end;
           i += 4 * kLanes) {
        s0 += term(load(rows + i)...);
        s1 += term(load(rows + i + kLanes)...);
        s2 += term(load(rows + i + 2 * kLanes)...);
        s3 += term(load(rows + i + 3 * kLanes)...);
      }
      lanes[0] = s0;
      lanes[1] = s1;
      lanes[2] = s2;
      lanes[3] = s3;
      advance(rounds);
    }
    if (i == count)
      return;
    for (int lane = 0; i < count; i += kLanes, ++lane) {
      std::int64_t rest = std::min(kLanes, count - i);
      lanes[lane] += firstLanes(term(load(rows + i, rest)...), rest);
    }
    advance(1);
  }

  PARTITA_INLINE double total() {
    if (pending > 0)
      advance(kRounds);
    return sum;
  }

private:
  static constexpr std::int64_t kRounds = 16;

  PARTITA_INLINE void advance(std::int64_t rounds) {
    pending += rounds;
    if (pending < kRounds)
      return;
    Vector v = (lanes[0] + lanes[1]) + (lanes[2] + lanes[3]);
    sum += sumOf(v);
    for (Vector &lane : lanes)
      lane = Vector{};
    pending = 0;
  }

  Vector lanes[4] = {};
  std::int64_t pending = 0;
  double sum = 0.0;
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CPU_SIMD_H
