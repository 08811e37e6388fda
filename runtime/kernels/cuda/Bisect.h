//===- Bisect.h - Binary search in kernels ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_CUDA_BISECT_H
#define PARTITA_RUNTIME_KERNELS_CUDA_BISECT_H

#include "partita/cuda.h"

namespace partita::kernels {

/// Returns the first index from `begin` to `end` that is not `isBefore`, or
/// `end`, as std::partition_point does.
template <typename Predicate>
__device__ int partitionPoint(int begin, int end, Predicate isBefore) {
  while (begin < end) {
    int middle = begin + (end - begin) / 2;
    if (isBefore(middle))
      begin = middle + 1;
    else
      end = middle;
  }
  return begin;
}

/// Returns the g with offsets[g] <= i < offsets[g + 1], or else `groups`.
__device__ inline int groupAt(const int *offsets, int groups, int i) {
  return partitionPoint(0, groups, [&](int g) { return offsets[g + 1] <= i; });
}

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_CUDA_BISECT_H
