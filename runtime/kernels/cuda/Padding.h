//===- Padding.h - Padding as a step of other kernels -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// What Pad does.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_PADDING_H
#define PARTITA_KERNELS_CUDA_PADDING_H

#include "AxisMap.h"
#include "Divisor.h"

namespace partita::kernels {

/// How one axis of y is made from one of x.
struct PadAxis {
  std::int64_t in = 1, low = 0;
  Divisor out = 1, step = 1;
};

/// A prepared Pad: axes outermost first, the elements inside them as a block.
struct Padding {
  Padding() = default;
  /// Throws as Pad does; `kernel` is who asks.
  Padding(const char *kernel, const Dims &shape, const Dims &low,
          const Dims &interior, const Dims &high, float value);

  /// Queues y = pad(x).
  void operator()(Stream &stream, const float *x, float *y) const;

  int axes = 0;
  /// Beside the other short member: kernels are given this structure, and what
  /// lies between members is not defined.
  float value = 0.0f;
  PadAxis axis[kMostAxes];
  Divisor block = 1;
  /// Elements of y.
  std::int64_t count = 0;
};

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_PADDING_H
