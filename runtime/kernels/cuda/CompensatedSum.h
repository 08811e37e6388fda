//===- CompensatedSum.h - Long sums without fp64 ----------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// GeForce cards add doubles 32 to 64 times slower than floats. A float and the
// sum of its rounding errors (Knuth's TwoSum) have nearly as many digits.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_COMPENSATEDSUM_H
#define PARTITA_KERNELS_CUDA_COMPENSATEDSUM_H

#include "partita/cuda.h"

#include <cmath>

namespace partita::kernels {

struct CompensatedSum {
  /// Leaves the members undefined, as shared memory requires.
  CompensatedSum() = default;
  __device__ CompensatedSum(float rounded, float error = 0.0f)
      : rounded(rounded), error(error) {}

  __device__ friend CompensatedSum operator+(CompensatedSum a,
                                             CompensatedSum b) {
    float sum = a.rounded + b.rounded, ofB = sum - a.rounded;
    float lost = (a.rounded - (sum - ofB)) + (b.rounded - ofB);
    return {sum, lost + (a.error + b.error)};
  }

  /// Returns what `rounded` lacks. The error of an infinite sum is NaN.
  __device__ float correction() const { return error == error ? error : 0.0f; }

  __device__ float total(float scale = 1.0f) const {
    return fmaf(scale, rounded, scale * correction());
  }

  float rounded, error;
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_COMPENSATEDSUM_H
