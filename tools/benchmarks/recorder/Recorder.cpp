//===- Recorder.cpp - prints kernels in place of running them -------------===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// tools/bench instructions links this before the runtime into a measuring
// program, which then needs no GPU. Each line of its output is "launch JSON",
// "memory ADDRESS BYTES", or "kernel NAME GRID BLOCK ARGUMENT...", with the
// bytes of each argument in hexadecimal.
//
//===----------------------------------------------------------------------===//

#include "kernels/cuda/CudnnGraph.h"
#include "partita/backend.h"
#include "partita/measure.h"

#include <cstdio>
#include <map>

using namespace partita;

/// Each operand and each allocation has 2^40 addresses, which nobody touches.
static void *regionAt(std::uintptr_t number) {
  return reinterpret_cast<void *>(number << 40); // NOLINT
}

static constexpr int kMostOperands = 255, kHopper = 90;
static std::string gpuProperties;

static std::map<const void *, std::string> &kernelNames() {
  static std::map<const void *, std::string> names;
  return names;
}

// All other functions of CUDA, cuBLAS and cuFFT are linked to `succeed`.
// NOLINTBEGIN
extern "C" {
int succeed() { return 0; }

void __cudaRegisterFunction(void **, const char *function, const char *name) {
  kernelNames()[function] = name;
}

cudaError_t cudaGetDeviceCount(int *count) {
  *count = 1;
  return cudaSuccess;
}

cudaError_t cudaMalloc(void **memory, std::size_t bytes) {
  static int regions = kMostOperands;
  *memory = regionAt(++regions);
  std::printf("memory %p %zu\n", *memory, bytes);
  return cudaSuccess;
}

cublasStatus_t
cublasLtMatmulAlgoGetHeuristic(cublasLtHandle_t, cublasLtMatmulDesc_t,
                               cublasLtMatrixLayout_t, cublasLtMatrixLayout_t,
                               cublasLtMatrixLayout_t, cublasLtMatrixLayout_t,
                               cublasLtMatmulPreference_t, int,
                               cublasLtMatmulHeuristicResult_t[], int *count) {
  *count = 1;
  return CUBLAS_STATUS_SUCCESS;
}
}
// NOLINTEND

kernels::CudnnGpu kernels::presentGpu(Device &) {
  return {{kHopper, cudnnGetVersion()}, nullptr, gpuProperties};
}

bool cuda::isRepeated(Stream &) { return true; }

bool cuda::repeats(Stream &, const KernelLaunch &launch) {
  std::printf("kernel %s", kernelNames().at(launch.function).c_str());
  for (dim3 sizes : {launch.grid, launch.block})
    std::printf(" %u,%u,%u", sizes.x, sizes.y, sizes.z);
  for (std::size_t i = 0; i < launch.count; ++i)
    for (std::size_t at = 0; at < launch.sizes[i]; ++at)
      std::printf(at == 0 ? " %02x" : "%02x",
                  static_cast<unsigned char *>(launch.arguments[i])[at]);
  std::puts("");
  return true;
}

int partita::runMeasurement(int /*argc*/, char **argv,
                            std::initializer_list<LaunchToMeasure> launches,
                            bool /*isWhole*/) {
  gpuProperties = argv[1];
  void *operands[kMostOperands];
  for (int i = 0; i < kMostOperands; ++i)
    operands[i] = regionAt(i + 1);
  for (const LaunchToMeasure &each : launches) {
    // With a device of its own, a launch has just the workspace that it needs.
    Failure failure;
    const auto device = makeCudaDevice(/*rank=*/0, {}, failure);
    const auto stream = device->makeCompute();
    std::printf("launch %s\n", each.description);
    if (each.call)
      each.call(*stream, operands);
    else
      each.prepare(*device, each.numbers)(*stream, operands);
  }
  return 0;
}
