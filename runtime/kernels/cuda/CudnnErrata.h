//===- CudnnErrata.h - engines that are known to be faulty ------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// These are the engines that PyTorch avoids.
// test/cudnn/convolutions.py compares them with the installed PyTorch's.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_RUNTIME_KERNELS_CUDA_CUDNNERRATA_H
#define PARTITA_RUNTIME_KERNELS_CUDA_CUDNNERRATA_H

#include "../LibraryCalls.h"

namespace partita::kernels {

struct CudnnErratum {
  ConvPass pass;
  std::int64_t engine;
  /// The fault is in the versions [first, end), such as 92301 for 9.23.1.
  std::size_t first, end = SIZE_MAX;
  /// Unless they are 0, only these have it: a number of spatial axes, and a
  /// major compute capability.
  std::size_t axes = 0;
  int generation = 0;
};

/// The numbers in the comments are those of github.com/pytorch/pytorch.
inline constexpr CudnnErratum kCudnnErrata[] = {
    // These give wrong numbers in some shapes (163539, 171747).
    {ConvPass::forward, 23, 90800, 91500, /*axes=*/3},
    {ConvPass::inputGrad, 23, 0, SIZE_MAX, /*axes=*/3},
    // This one is not deterministic (188318).
    {ConvPass::forward, 5, 92301, 92400},
    // These read illegal addresses (190112, 191701).
    {ConvPass::forward, 58, 92300, SIZE_MAX, 0, /*generation=*/12},
    {ConvPass::inputGrad, 63, 92300, SIZE_MAX, 0, /*generation=*/12},
    {ConvPass::filterGrad, 63, 92300, SIZE_MAX, 0, /*generation=*/12}};

} // namespace partita::kernels

#endif // PARTITA_RUNTIME_KERNELS_CUDA_CUDNNERRATA_H
