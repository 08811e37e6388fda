//===- cufft.h - cuFFT, emulated --------------------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// Stands in for the header of the same name: batches of dense transforms along
// one axis, out of place, with a work area of the caller.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_TEST_EMULATION_INCLUDE_CUFFT_H
#define PARTITA_TEST_EMULATION_INCLUDE_CUFFT_H

#include "cuda_runtime.h"

#define CUFFT_FORWARD (-1)
#define CUFFT_INVERSE 1

typedef enum : int {
  CUFFT_SUCCESS = 0,
  CUFFT_EXEC_FAILED = 6,
} cufftResult;

typedef enum : int {
  CUFFT_R2C = 0x2a,
  CUFFT_C2R = 0x2c,
  CUFFT_C2C = 0x29,
} cufftType;

typedef int cufftHandle;
typedef float cufftReal;
struct alignas(8) cufftComplex { // NOLINT(readability-identifier-naming)
  float x, y;
};

cufftResult cufftCreate(cufftHandle *handle);
cufftResult cufftDestroy(cufftHandle handle);
cufftResult cufftSetAutoAllocation(cufftHandle handle, int allocates);
cufftResult cufftMakePlanMany64(cufftHandle handle, int rank, long long *n,
                                long long *inembed, long long istride,
                                long long idist, long long *onembed,
                                long long ostride, long long odist,
                                cufftType type, long long batch,
                                std::size_t *workSize);
cufftResult cufftSetStream(cufftHandle handle, cudaStream_t stream);
cufftResult cufftSetWorkArea(cufftHandle handle, void *workArea);
cufftResult cufftExecC2C(cufftHandle handle, cufftComplex *from,
                         cufftComplex *to, int direction);
cufftResult cufftExecR2C(cufftHandle handle, cufftReal *from, cufftComplex *to);
cufftResult cufftExecC2R(cufftHandle handle, cufftComplex *from, cufftReal *to);

#endif // PARTITA_TEST_EMULATION_INCLUDE_CUFFT_H
