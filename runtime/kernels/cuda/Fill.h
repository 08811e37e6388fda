//===- Fill.h - Constants and rows ------------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// For kernels whose result is a constant, as a sum of nothing, and for what a
// library leaves to be done behind a product.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_FILL_H
#define PARTITA_KERNELS_CUDA_FILL_H

#include "partita/device.h"

namespace partita::kernels {

/// y[0..count) = value, queued on the stream.
void fill(Stream &stream, float value, float *y, std::int64_t count);

/// Queues y[0..count) = x. The types are f32, bf16 or f16.
void convert(Stream &stream, std::int64_t count, DType xType, const void *x,
             DType yType, void *y);

/// Adds bias[c] to y [outer, channels, inner], which has `count` elements of
/// `type`, and with `relu` takes the maximum with 0, queued on the stream.
void addBias(Stream &stream, const float *bias, bool relu, DType type, void *y,
             std::int64_t count, std::int64_t channels, std::int64_t inner = 1);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_FILL_H
