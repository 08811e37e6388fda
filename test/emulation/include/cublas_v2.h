//===- cublas_v2.h - cuBLAS, emulated ---------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Stands in for the header of the same name: the calls that the kernels make.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_CUBLAS_V2_H
#define PARTITA_TEST_EMULATION_CUBLAS_V2_H

#include "cublasLt.h"

typedef struct cublasContext *cublasHandle_t;

typedef enum : int { CUBLAS_GEMM_DEFAULT = -1 } cublasGemmAlgo_t;

cublasStatus_t cublasCreate(cublasHandle_t *handle);
cublasStatus_t cublasDestroy(cublasHandle_t handle);
/// Also forgets the workspace.
cublasStatus_t cublasSetStream(cublasHandle_t handle, cudaStream_t stream);
cublasStatus_t cublasSetWorkspace(cublasHandle_t handle, void *workspace,
                                  std::size_t bytes);

/// c[i] = alpha op(a[i]) op(b[i]) + beta c[i]. The lists lie in device memory.
cublasStatus_t cublasGemmBatchedEx(
    cublasHandle_t handle, cublasOperation_t opA, cublasOperation_t opB, int m,
    int n, int k, const void *alpha, const void *const *a, cudaDataType_t aType,
    int aLeading, const void *const *b, cudaDataType_t bType, int bLeading,
    const void *beta, void *const *c, cudaDataType_t cType, int cLeading,
    int batch, cublasComputeType_t computeType, cublasGemmAlgo_t algorithm);

/// The same for matrices at equal distances, which count elements.
cublasStatus_t cublasGemmStridedBatchedEx(
    cublasHandle_t handle, cublasOperation_t opA, cublasOperation_t opB, int m,
    int n, int k, const void *alpha, const void *a, cudaDataType_t aType,
    int aLeading, long long aStride, const void *b, cudaDataType_t bType,
    int bLeading, long long bStride, const void *beta, void *c,
    cudaDataType_t cType, int cLeading, long long cStride, int batch,
    cublasComputeType_t computeType, cublasGemmAlgo_t algorithm);

#endif // PARTITA_TEST_EMULATION_CUBLAS_V2_H
