//===- Libraries.h - cuBLAS and cuDNN of a device ---------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// The handles of the libraries and their statuses as errors. Those that belong
// to a stream are one per stream, so that setting it never costs anything.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_LIBRARIES_H
#define PARTITA_KERNELS_CUDA_LIBRARIES_H

#include "partita/cuda.h"

#include <cublasLt.h>
#include <cublas_v2.h>
#include <cudnn.h>

namespace partita::cuda {
/// See check(cudaError_t, ...) of partita/cuda.h.
void check(cublasStatus_t status, const char *call);
void check(cudnnStatus_t status, const char *call);
} // namespace partita::cuda

namespace partita::kernels {

/// The handle for work on all streams of the device, made at the first call.
cublasLtHandle_t cublasLtOf(Device &device);

/// The handle of cuBLAS itself, set to this stream and workspace. Constructors
/// prepare it, since it cannot be made while a graph is captured.
cublasHandle_t cublasOf(Stream &stream, void *workspace, std::size_t bytes);
void prepareCublas(Device &device);

inline cudaDataType_t cudaTypeOf(DType type) {
  return type == DType::f32    ? CUDA_R_32F
         : type == DType::bf16 ? CUDA_R_16BF
                               : CUDA_R_16F;
}

/// Loads the parts of cuDNN from the folder of its main library. By itself it
/// would prefer those of any other version on LD_LIBRARY_PATH, and then fail.
void loadCudnnParts();
/// True if the status means that cuDNN lacks a part or does not fit the driver.
bool blamesInstallation(cudnnStatus_t status);

/// The handle for work on this stream, made at the first call.
cudnnHandle_t cudnnOf(Stream &stream);

/// The handle for questions and for work on the compute stream; constructors
/// ask for it so that the first step does not pay for making it.
cudnnHandle_t prepareCudnn(Device &device);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_LIBRARIES_H
