//===- Runtime.cpp - A CUDA runtime whose GPU is host memory --------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Preloaded, these functions replace those of libcudart that PyTorch needs to
// allocate and copy tensors. They describe one RTX 4090, and run no kernel.
//
//===----------------------------------------------------------------------===//

#include <cstdlib>
#include <cstring>
#include <cuda_runtime_api.h>
#include <unistd.h>
#include <utility>

constexpr size_t kMemory = size_t(24) << 30;
static thread_local cudaError_t lastError;

/// CUDA fails in the child of a process that has used it.
static cudaError_t start() {
  static const pid_t owner = getpid();
  return owner == getpid() ? cudaSuccess
                           : lastError = cudaErrorInitializationError;
}

template <typename T, typename V>
static cudaError_t answer(T *result, V value) {
  *result = T(value);
  return cudaSuccess;
}

static int succeed() { return 0; }

extern "C" {

cudaError_t cudaGetLastError() { return std::exchange(lastError, cudaSuccess); }

// The device.

cudaError_t cudaDriverGetVersion(int *version) {
  return answer(version, CUDART_VERSION);
}
cudaError_t cudaGetDeviceCount(int *count) {
  const char *visible = std::getenv("CUDA_VISIBLE_DEVICES");
  *count = !visible || *visible;
  return *count ? cudaSuccess : lastError = cudaErrorNoDevice;
}
cudaError_t cudaGetDevice(int *device) {
  *device = 0;
  return start();
}
cudaError_t cudaSetDevice(int) { return start(); }
cudaError_t cudaDeviceGetAttribute(int *value, cudaDeviceAttr, int) {
  return answer(value, 0);
}
cudaError_t cudaGetDeviceProperties(cudaDeviceProp *properties, int) {
  *properties = {};
  std::strcpy(properties->name, "stand-in");
  properties->major = 8;
  properties->minor = 9;
  properties->totalGlobalMem = kMemory;
  properties->multiProcessorCount = 128;
  properties->warpSize = 32;
  properties->maxThreadsPerBlock = 1024;
  properties->maxThreadsPerMultiProcessor = 1536;
  for (int axis = 0; axis < 3; ++axis) {
    properties->maxGridSize[axis] = 65535;
    properties->maxThreadsDim[axis] = 1024;
  }
  return cudaSuccess;
}

// Memory.

cudaError_t cudaMalloc(void **memory, size_t bytes) {
  constexpr size_t kAlignment = 512;
  if (cudaError_t error = start())
    return error;
  return posix_memalign(memory, kAlignment, bytes)
             ? lastError = cudaErrorMemoryAllocation
             : cudaSuccess;
}
cudaError_t cudaFree(void *memory) {
  std::free(memory);
  return cudaSuccess;
}
cudaError_t cudaHostAlloc(void **memory, size_t bytes, unsigned) {
  return cudaMalloc(memory, bytes);
}
cudaError_t cudaFreeHost(void *memory) { return cudaFree(memory); }
cudaError_t cudaMemGetInfo(size_t *free, size_t *total) {
  *free = kMemory;
  return answer(total, kMemory);
}
cudaError_t cudaPointerGetAttributes(cudaPointerAttributes *attributes,
                                     const void *) {
  return answer(attributes, cudaPointerAttributes{});
}
cudaError_t cudaMemcpy(void *to, const void *from, size_t bytes,
                       cudaMemcpyKind) {
  std::memmove(to, from, bytes);
  return cudaSuccess;
}
cudaError_t cudaMemcpyAsync(void *to, const void *from, size_t bytes,
                            cudaMemcpyKind kind, cudaStream_t) {
  return cudaMemcpy(to, from, bytes, kind);
}
cudaError_t cudaMemsetAsync(void *to, int value, size_t bytes, cudaStream_t) {
  std::memset(to, value, bytes);
  return cudaSuccess;
}

// Streams and events never have work pending.

cudaError_t cudaDeviceSynchronize() { return cudaSuccess; }
cudaError_t cudaStreamCreateWithPriority(cudaStream_t *stream, unsigned, int) {
  return answer(stream, new int);
}
cudaError_t cudaStreamQuery(cudaStream_t) { return cudaSuccess; }
cudaError_t cudaStreamSynchronize(cudaStream_t) { return cudaSuccess; }
cudaError_t cudaStreamWaitEvent(cudaStream_t, cudaEvent_t, unsigned) {
  return cudaSuccess;
}
cudaError_t cudaDeviceGetStreamPriorityRange(int *least, int *greatest) {
  *least = 0;
  return answer(greatest, -5);
}
cudaError_t cudaStreamIsCapturing(cudaStream_t,
                                  cudaStreamCaptureStatus *status) {
  return answer(status, cudaStreamCaptureStatusNone);
}
cudaError_t cudaStreamGetCaptureInfo(cudaStream_t,
                                     cudaStreamCaptureStatus *status,
                                     unsigned long long *, cudaGraph_t *,
                                     const cudaGraphNode_t **,
                                     const cudaGraphEdgeData **, size_t *) {
  return answer(status, cudaStreamCaptureStatusNone);
}
cudaError_t cudaThreadExchangeStreamCaptureMode(cudaStreamCaptureMode *) {
  return cudaSuccess;
}
cudaError_t cudaEventCreateWithFlags(cudaEvent_t *event, unsigned) {
  static int handle;
  return answer(event, &handle);
}
cudaError_t cudaEventRecord(cudaEvent_t, cudaStream_t) { return cudaSuccess; }
cudaError_t cudaEventRecordWithFlags(cudaEvent_t, cudaStream_t, unsigned) {
  return cudaSuccess;
}
cudaError_t cudaEventSynchronize(cudaEvent_t) { return cudaSuccess; }
cudaError_t cudaEventElapsedTime(float *milliseconds, cudaEvent_t,
                                 cudaEvent_t) {
  return answer(milliseconds, 0);
}
cudaError_t cudaEventQuery(cudaEvent_t) { return cudaSuccess; }
cudaError_t cudaEventDestroy(cudaEvent_t) { return cudaSuccess; }

// A kernel that kernels.py has not replaced fails, and leaves no wrong values.

cudaError_t cudaLaunchKernel(const void *, dim3, dim3, void **, size_t,
                             cudaStream_t) {
  return lastError = cudaErrorNotSupported;
}
unsigned __cudaPushCallConfiguration(dim3, dim3, size_t, void *) {
  return lastError = cudaErrorNotSupported;
}

// The driver.

int cuDevicePrimaryCtxGetState(int, unsigned *flags, int *isActive) {
  *flags = 0;
  return answer(isActive, 1);
}
int cuCtxGetCurrent(void **context) {
  static int handle;
  return answer(context, &handle);
}
cudaError_t
cudaGetDriverEntryPointByVersion(const char *name, void **function, unsigned,
                                 unsigned long long,
                                 cudaDriverEntryPointQueryResult *status) {
  if (status)
    *status = cudaDriverEntryPointSuccess;
  return std::strcmp(name, "cuDevicePrimaryCtxGetState") == 0
             ? answer(function, cuDevicePrimaryCtxGetState)
             : answer(function, succeed);
}

} // extern "C"
