//===- CudnnConv.h - Convolutions by cuDNN ----------------------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_CUDNNCONV_H
#define PARTITA_KERNELS_CUDA_CUDNNCONV_H

#include "../LibraryCalls.h"
#include "CudnnGraph.h"
#include "partita/kernels.h"

namespace partita::kernels {

/// A convolution as cuDNN computes it.
struct CudnnConv {
  /// They differ from those that were asked for in the layout, and by the
  /// padding that has to be applied to x first.
  ConvSizes sizes;
  /// Its tensors are x, w and y, or their gradients, all of the factors' type.
  CudnnPlan plan;

  /// Engine 0 takes any shape, and may be a hundred times slower than others.
  bool isSlow() const { return plan.engine() == 0; }
  /// Is 0 for cuDNN's favourite, and more for a makeshift.
  int handicap() const { return isSlow() ? 2 : plan.lacksWorkspace() ? 1 : 0; }
};

/// One convolution may use this many bytes of workspace. An engine that needs
/// more is skipped for the next one in cuDNN's list.
inline constexpr std::size_t kMostConvWorkspace = std::size_t(512) << 20;

/// Returns null if cuDNN has no deterministic engine for it but those that are
/// `skipped` or known to be faulty. Throws `Error`
/// when cuDNN fails otherwise.
std::shared_ptr<const CudnnConv> planConv(const CudnnGpu &gpu,
                                          const ConvSizes &sizes, ConvPass pass,
                                          DType factors, Dims skipped);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_CUDNNCONV_H
