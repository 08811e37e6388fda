//===- GroupedMatmul.h - Matmuls with sizes on the device -------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_CUDA_GROUPEDMATMUL_H
#define PARTITA_RUNTIME_KERNELS_CUDA_GROUPEDMATMUL_H

#include "CudnnAttention.h"

#include <memory>
#include <string>

namespace partita::kernels {

/// x is [rows, k] and y is [rows, n]. w is [groups, k, n], or with `transW`
/// [groups, n, k].
struct GroupedSizes {
  std::int64_t groups, rows, k, n;
  bool transW;
  DType factors, result;
};

/// Multiplies the rows from `offsets[g]` to `offsets[g + 1]` by matrix g. The
/// offsets are in device memory and begin at 0. The rows of y behind the last
/// one may get any values.
class GroupedMatmul {
public:
  virtual ~GroupedMatmul() = default;
  virtual std::size_t workspaceBytes() const = 0;
  virtual void run(Stream &stream, const void *x, const void *w,
                   const int *offsets, void *y, void *workspace) const = 0;
};

/// Returns cuDNN's, or null and the reason.
std::shared_ptr<const GroupedMatmul> cudnnGrouped(const CudnnGpu &gpu,
                                                  const GroupedSizes &sizes,
                                                  std::string &obstacle);

/// Returns a batched matmul of cuBLAS, which multiplies all rows. Their number
/// and all offsets must be multiples of `tileRows`.
std::shared_ptr<const GroupedMatmul> cublasGrouped(Device &device,
                                                   const GroupedSizes &sizes,
                                                   std::int64_t tileRows,
                                                   bool tf32);

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_CUDA_GROUPEDMATMUL_H
