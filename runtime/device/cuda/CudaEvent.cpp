//===- CudaEvent.cpp - A point in a CUDA stream ---------------------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#include "device/cuda/CudaEvent.h"

using namespace partita;

CudaEvent::CudaEvent(bool withTime) {
  PARTITA_CHECK(cudaEventCreateWithFlags(
      &native, withTime ? cudaEventDefault : cudaEventDisableTiming));
}

bool CudaEvent::isReached() const {
  cudaError_t status = cudaEventQuery(native);
  if (status != cudaErrorNotReady)
    cuda::check(status, "cudaEventQuery");
  return status == cudaSuccess;
}

bool CudaEvent::isReachedAfter(const CudaEvent &other) const {
  float milliseconds = 0;
  cudaError_t status =
      cudaEventElapsedTime(&milliseconds, other.native, native);
  // The latter says that a graph which records it has not come to it yet.
  if (status == cudaErrorNotReady || status == cudaErrorInvalidResourceHandle) {
    cudaGetLastError();
    return false;
  }
  cuda::check(status, "cudaEventElapsedTime");
  return milliseconds > 0;
}

double CudaEvent::seconds(const CudaEvent &from, const CudaEvent &to) {
  float milliseconds = 0;
  PARTITA_CHECK(cudaEventElapsedTime(&milliseconds, from.native, to.native));
  return milliseconds * 1e-3;
}
