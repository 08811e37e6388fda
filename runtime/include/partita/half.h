//===- half.h - Products of 16-bit factors ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The convolutions and the matrix product of partita/kernels.h with factors of
// 16 bits, which tensor cores and some cpus multiply faster than floats. They
// are multiplied exactly and added up as floats; a bias is a float. The rules
// of kernels.h hold here, too.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_HALF_H
#define PARTITA_HALF_H

#include "partita/bfloat16.h"
#include "partita/kernels.h"

#if __has_include(<cuda_bf16.h>)
#include <cuda_bf16.h>
#include <cuda_fp16.h>
#endif

namespace partita {

/// See ConvForward. `factors`, here and below, is the type of what the call
/// multiplies: DType::bf16 or, on the gpu, DType::f16. `result` is the type of
/// what it writes: DType::f32 or that of the factors.
class HalfConvForward : public Kernel {
public:
  HalfConvForward(Device &device, const ConvSizes &sizes, bool bias,
                  DType factors, DType result = DType::f32);
  void operator()(Stream &stream, const void *x, const void *w,
                  const float *bias, void *y) const;
};

/// See ConvInputGrad.
class HalfConvInputGrad : public Kernel {
public:
  HalfConvInputGrad(Device &device, const ConvSizes &sizes, DType factors,
                    DType result = DType::f32);
  void operator()(Stream &stream, const void *dy, const void *w,
                  void *dx) const;
};

/// See ConvFilterGrad.
class HalfConvFilterGrad : public Kernel {
public:
  HalfConvFilterGrad(Device &device, const ConvSizes &sizes, DType factors);
  void operator()(Stream &stream, const void *x, const void *dy,
                  float *dw) const;
};

/// See Matmul.
class HalfMatmul : public Kernel {
public:
  HalfMatmul(Device &device, const MatmulSizes &sizes, DType factors,
             Epilogue epilogue = Epilogue::none, DType result = DType::f32);
  void operator()(Stream &stream, const void *a, const void *b, void *y) const;
  void operator()(Stream &stream, const void *a, const void *b, void *y,
                  Store store) const;
  void operator()(Stream &stream, const void *a, const void *b,
                  const float *bias, void *y) const;
  void operator()(Stream &stream, const void *a, const void *b, Addend c,
                  void *y) const;
};

/// See Slice; for elements of 16 bits, as where a convolution begins with what
/// needs no neighbour's elements.
class HalfSlice : public Kernel {
public:
  HalfSlice(Device &device, Dims shape, Dims starts, Dims sizes, Dims steps);
  void operator()(Stream &stream, const void *x, void *y) const;
};

} // namespace partita

#endif // PARTITA_HALF_H
