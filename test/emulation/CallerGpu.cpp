//===- CallerGpu.cpp - What a library's caller does with CUDA -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// test/library/binding.py calls these. The emulation reports their faults.
//
//===----------------------------------------------------------------------===//

#include <cuda_runtime.h>

// NOLINTBEGIN(readability-identifier-naming): the library exports partita_*.
extern "C" {

/// Returns the calling thread's GPU after making it `gpu`, unless that is -1.
int partita_gpu_select(int gpu) {
  if (gpu >= 0)
    cudaSetDevice(gpu);
  cudaGetDevice(&gpu);
  return gpu;
}

void *partita_gpu_stream() {
  cudaStream_t stream = nullptr;
  cudaStreamCreateWithFlags(&stream, cudaStreamNonBlocking);
  return stream;
}

void *partita_gpu_allocate(std::size_t bytes) {
  void *memory = nullptr;
  cudaMalloc(&memory, bytes);
  return memory;
}

void partita_gpu_free(void *memory) { cudaFree(memory); }

void partita_gpu_upload(void *to, const void *from, std::size_t bytes,
                        cudaStream_t stream) {
  cudaMemcpyAsync(to, from, bytes, cudaMemcpyHostToDevice, stream);
}

void partita_gpu_download(void *to, const void *from, std::size_t bytes,
                          cudaStream_t stream) {
  cudaMemcpyAsync(to, from, bytes, cudaMemcpyDeviceToHost, stream);
  cudaStreamSynchronize(stream);
}
}
// NOLINTEND(readability-identifier-naming)
