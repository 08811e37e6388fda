//===- Constants.cpp - The constants of the headers -------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM
// Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Prints every constant that the emulated headers declare. Compiled once with
// them and once with those of CUDA, it must print the same.
//
//===----------------------------------------------------------------------===//

#include <cstdio>
#include <cublasLt.h>
#include <cublas_v2.h>
#include <cuda_runtime.h>
#include <cudnn.h>
#include <nccl.h>

int main() {
#define SHOW(name) std::printf("%s = %lld\n", #name, (long long)(name))
  SHOW(cudaSuccess);
  SHOW(cudaErrorInvalidValue);
  SHOW(cudaErrorMemoryAllocation);
  SHOW(cudaErrorInsufficientDriver);
  SHOW(cudaErrorDevicesUnavailable);
  SHOW(cudaErrorInvalidDeviceFunction);
  SHOW(cudaErrorNoDevice);
  SHOW(cudaErrorInvalidDevice);
  SHOW(cudaErrorNoKernelImageForDevice);
  SHOW(cudaErrorECCUncorrectable);
  SHOW(cudaErrorUnsupportedPtxVersion);
  SHOW(cudaErrorInvalidResourceHandle);
  SHOW(cudaErrorNotReady);
  SHOW(cudaErrorIllegalAddress);
  SHOW(cudaErrorAssert);
  SHOW(cudaErrorHardwareStackError);
  SHOW(cudaErrorIllegalInstruction);
  SHOW(cudaErrorMisalignedAddress);
  SHOW(cudaErrorLaunchFailure);
  SHOW(cudaErrorSystemDriverMismatch);
  SHOW(cudaErrorStreamCaptureUnsupported);
  SHOW(cudaErrorStreamCaptureInvalidated);
  SHOW(cudaErrorStreamCaptureMerge);
  SHOW(cudaErrorStreamCaptureUnmatched);
  SHOW(cudaErrorStreamCaptureUnjoined);
  SHOW(cudaErrorStreamCaptureIsolation);
  SHOW(cudaErrorCapturedEvent);
  SHOW(cudaErrorStreamCaptureWrongThread);
  SHOW(cudaStreamCaptureModeGlobal);
  SHOW(cudaStreamCaptureModeThreadLocal);
  SHOW(cudaStreamCaptureModeRelaxed);
  SHOW(cudaStreamCaptureStatusNone);
  SHOW(cudaStreamCaptureStatusActive);
  SHOW(cudaStreamCaptureStatusInvalidated);
  SHOW(cudaEventRecordDefault);
  SHOW(cudaEventRecordExternal);
  SHOW(cudaMemcpyHostToHost);
  SHOW(cudaMemcpyHostToDevice);
  SHOW(cudaMemcpyDeviceToHost);
  SHOW(cudaMemcpyDeviceToDevice);
  SHOW(cudaMemcpyDefault);
  SHOW(cudaStreamNonBlocking);
  SHOW(cudaEventDefault);
  SHOW(cudaEventDisableTiming);
  SHOW(cudaGraphInstantiateFlagUseNodePriority);
  SHOW(cudaHostAllocDefault);
  SHOW(CUBLAS_STATUS_SUCCESS);
  SHOW(CUBLAS_STATUS_NOT_INITIALIZED);
  SHOW(CUBLAS_STATUS_ALLOC_FAILED);
  SHOW(CUBLAS_STATUS_NOT_SUPPORTED);
  SHOW(CUBLAS_GEMM_DEFAULT);
  SHOW(CUBLAS_OP_N);
  SHOW(CUBLAS_OP_T);
  SHOW(CUBLASLT_REDUCTION_SCHEME_COMPUTE_TYPE);
  SHOW(CUBLASLT_REDUCTION_SCHEME_MASK);
  SHOW(CUBLASLT_MATMUL_PREF_REDUCTION_SCHEME_MASK);
  SHOW(CUBLAS_COMPUTE_32F);
  SHOW(CUBLAS_COMPUTE_32F_FAST_TF32);
  SHOW(CUBLAS_STATUS_EXECUTION_FAILED);
  SHOW(CUDA_R_32F);
  SHOW(CUDA_R_16F);
  SHOW(CUDA_R_16BF);
  SHOW(CUBLASLT_MATRIX_LAYOUT_BATCH_COUNT);
  SHOW(CUBLASLT_MATRIX_LAYOUT_STRIDED_BATCH_OFFSET);
  SHOW(CUBLASLT_MATMUL_DESC_TRANSA);
  SHOW(CUBLASLT_MATMUL_DESC_TRANSB);
  SHOW(CUBLASLT_MATMUL_DESC_EPILOGUE);
  SHOW(CUBLASLT_MATMUL_DESC_BIAS_POINTER);
  SHOW(CUBLASLT_EPILOGUE_DEFAULT);
  SHOW(CUBLASLT_EPILOGUE_BIAS);
  SHOW(CUBLASLT_EPILOGUE_RELU_BIAS);
  SHOW(CUBLASLT_MATMUL_PREF_MAX_WORKSPACE_BYTES);
  SHOW(CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_A_BYTES);
  SHOW(CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_B_BYTES);
  SHOW(CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_C_BYTES);
  SHOW(CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_D_BYTES);
  SHOW(CUDNN_STATUS_SUCCESS);
  SHOW(CUDNN_STATUS_NOT_INITIALIZED);
  SHOW(CUDNN_STATUS_NOT_SUPPORTED);
  SHOW(CUDNN_DATA_FLOAT);
  SHOW(CUDNN_DATA_HALF);
  SHOW(CUDNN_DATA_BFLOAT16);
  SHOW(CUDNN_TENSOR_NCHW);
  SHOW(CUDNN_TENSOR_NHWC);
  SHOW(CUDNN_TENSOR_OP_MATH);
  SHOW(CUDNN_CONVOLUTION);
  SHOW(CUDNN_CROSS_CORRELATION);
  SHOW(CUDNN_NON_DETERMINISTIC);
  SHOW(CUDNN_DETERMINISTIC);
  SHOW(CUDNN_DEFAULT_MATH);
  SHOW(CUDNN_FMA_MATH);
  SHOW(CUDNN_TENSOR_OP_MATH_ALLOW_CONVERSION);
  SHOW(CUDNN_STATUS_EXECUTION_FAILED);
  SHOW(CUDNN_CONVOLUTION_FWD_ALGO_IMPLICIT_GEMM);
  SHOW(CUDNN_CONVOLUTION_FWD_ALGO_IMPLICIT_PRECOMP_GEMM);
  SHOW(CUDNN_CONVOLUTION_FWD_ALGO_WINOGRAD);
  SHOW(CUDNN_CONVOLUTION_FWD_ALGO_WINOGRAD_NONFUSED);
  SHOW(CUDNN_CONVOLUTION_BWD_FILTER_ALGO_0);
  SHOW(CUDNN_CONVOLUTION_BWD_FILTER_ALGO_1);
  SHOW(CUDNN_CONVOLUTION_BWD_FILTER_ALGO_WINOGRAD);
  SHOW(CUDNN_CONVOLUTION_BWD_FILTER_ALGO_WINOGRAD_NONFUSED);
  SHOW(CUDNN_CONVOLUTION_BWD_DATA_ALGO_0);
  SHOW(CUDNN_CONVOLUTION_BWD_DATA_ALGO_1);
  SHOW(CUDNN_CONVOLUTION_BWD_DATA_ALGO_WINOGRAD);
  SHOW(CUDNN_CONVOLUTION_BWD_DATA_ALGO_WINOGRAD_NONFUSED);
  SHOW(ncclSuccess);
  SHOW(ncclUnhandledCudaError);
  SHOW(ncclSystemError);
  SHOW(ncclInternalError);
  SHOW(ncclInvalidArgument);
  SHOW(ncclInvalidUsage);
  SHOW(ncclRemoteError);
  SHOW(ncclInProgress);
  SHOW(ncclUint8);
  SHOW(ncclInt32);
  SHOW(ncclInt64);
  SHOW(ncclFloat32);
  SHOW(ncclFloat64);
  SHOW(ncclBfloat16);
  SHOW(ncclSum);
  SHOW(ncclProd);
  SHOW(ncclMax);
  SHOW(ncclMin);
  SHOW(sizeof(cublasLtMatmulAlgo_t));
  SHOW(sizeof(cublasLtMatmulHeuristicResult_t));
  SHOW(sizeof(ncclUniqueId));
  SHOW(sizeof(cudaUUID_t));
  SHOW(sizeof(dim3));
#undef SHOW
}
