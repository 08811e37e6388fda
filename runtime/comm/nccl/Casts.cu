//===- Casts.cu - Floats as bf16 on their way -----------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions. SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "comm/nccl/Casts.h"
#include "partita/cuda.h"

#include <cuda_bf16.h>

using namespace partita;

template <typename From, typename To>
__global__ static void castKernel(const From *x, To *y, std::int64_t count,
                                  std::int64_t stride) {
  x += blockIdx.y * stride;
  y += blockIdx.y * count;
  for (std::int64_t i = cuda::firstIndex(); i < count; i += cuda::indexStride())
    y[i] = static_cast<To>(x[i]);
}

template <typename From, typename To>
static void cast(Stream &stream, const void *x, void *y, std::int64_t count,
                 int runs = 1, std::int64_t stride = 0) {
  dim3 grid(cuda::blocksFor(count, 4 * std::int64_t(cuda::kThreads)),
            unsigned(runs));
  cuda::launch(castKernel<From, To>, grid, cuda::kThreads,
               /*sharedBytes=*/0, stream, static_cast<const From *>(x),
               static_cast<To *>(y), count, stride);
}

void partita::castToBf16(Stream &stream, const void *x, void *y,
                         std::int64_t count, int runs, std::int64_t stride) {
  cast<float, __nv_bfloat16>(stream, x, y, count, runs, stride);
}

void partita::castFromBf16(Stream &stream, const void *x, void *y,
                           std::int64_t count) {
  cast<__nv_bfloat16, float>(stream, x, y, count);
}
