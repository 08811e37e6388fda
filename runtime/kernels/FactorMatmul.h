//===- FactorMatmul.h - A matmul inside another kernel ----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_FACTORMATMUL_H
#define PARTITA_RUNTIME_KERNELS_FACTORMATMUL_H

#include "partita/half.h"

#include <optional>

namespace partita::kernels {

/// A Matmul or a HalfMatmul, by the type of the factors.
class FactorMatmul {
public:
  FactorMatmul(Device &device, const MatmulSizes &sizes, DType factors,
               DType result = DType::f32) {
    if (factors == DType::f32)
      single.emplace(device, sizes);
    else
      half.emplace(device, sizes, factors, Epilogue::none, result);
  }

  std::size_t workspaceBytes() const {
    return single ? single->workspaceBytes() : half->workspaceBytes();
  }

  void operator()(Stream &stream, const void *a, const void *b, void *y,
                  Store store) const {
    if (half)
      return (*half)(stream, a, b, y, store);
    (*single)(stream, static_cast<const float *>(a),
              static_cast<const float *>(b), static_cast<float *>(y), store);
  }

private:
  std::optional<Matmul> single;
  std::optional<HalfMatmul> half;
};

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_FACTORMATMUL_H
