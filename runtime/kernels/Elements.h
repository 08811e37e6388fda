//===- Elements.h - Ordering and reducing single elements -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What the cpu and the cuda back end must do alike with ties and NaN.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_ELEMENTS_H
#define PARTITA_RUNTIME_KERNELS_ELEMENTS_H

#include "partita/kernels.h"

#include <cmath>
#include <type_traits>

#ifdef __CUDACC__
#include <cuda_runtime.h>
#define PARTITA_IN_KERNEL __host__ __device__
#else
#define PARTITA_IN_KERNEL
#endif

namespace partita::kernels {

template <typename T> PARTITA_IN_KERNEL bool isNaN(T x) {
  return x != x; // NOLINT(misc-redundant-expression)
}

/// What prefix sums of T are accumulated in; unsigned integers may wrap around.
template <typename T>
using Accumulator =
    std::conditional_t<std::is_integral_v<T>, std::uint64_t, double>;

PARTITA_IN_KERNEL inline float neutralOf(ReduceKind kind) {
  if (kind == ReduceKind::max)
    return -INFINITY;
  if (kind == ReduceKind::min)
    return INFINITY;
  return kind == ReduceKind::prod ? 1.0f : 0.0f;
}

/// NaN wins a maximum or minimum.
template <typename T>
PARTITA_IN_KERNEL T reducePair(ReduceKind kind, T a, float b) {
  if (kind == ReduceKind::sum)
    return a + b;
  if (kind == ReduceKind::prod)
    return a * b;
  return isNaN(a) || (kind == ReduceKind::max ? a > b : a < b) ? a : b;
}

/// The strict total order of TopK on the indices of one row.
template <typename T> struct TopOrder {
  const T *row;
  std::int64_t stride;
  bool smallest;

  PARTITA_IN_KERNEL bool operator()(int i, int j) const {
    T a = row[i * stride], b = row[j * stride];
    if (a == b || (isNaN(a) && isNaN(b)))
      return i < j;
    return (isNaN(a) || a > b) != smallest;
  }
};

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_ELEMENTS_H
