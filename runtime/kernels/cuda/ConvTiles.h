//===- ConvTiles.h - How a GPU computes a convolution -----------*- C++ -*-===//
//
// Part of the Partita project, under the Apache License v2.0 with LLVM Exceptions.
// SPDX-License-Identifier: Apache-2.0 WITH LLVM-exception
//
//===----------------------------------------------------------------------===//
//
// cuDNN wants its three tensors aligned, and of one type and layout. A tensor
// that the program holds otherwise is staged in the workspace. A large
// convolution is cut into tiles, by samples and then along the first spatial
// axis, so that those copies stay small and no call has 2^31 elements. It is
// also cut if only smaller tiles get a good engine.
//
//===----------------------------------------------------------------------===//

#ifndef PARTITA_KERNELS_CUDA_CONVTILES_H
#define PARTITA_KERNELS_CUDA_CONVTILES_H

#include "CudnnConv.h"
#include "Relayout.h"

namespace partita::kernels {

struct ConvLimits {
  std::int64_t elements = (std::int64_t(1) << 31) - 1;
  /// The bytes of a tile's copies of x and y.
  std::size_t stagedBytes = std::size_t(256) << 20;
};

/// The limits of the kernels that this thread makes. Tests lower them.
ConvLimits &convLimits();

/// The part of x, w or y that a tile computes with.
struct TileOperand {
  /// From the program's buffer to the tile's own form.
  Relayout change;
  /// The type in that buffer, and the element at which the part begins.
  DType type = DType::f32;
  std::int64_t first = 0;
  /// False if the part is used in place, provided that its buffer is aligned.
  bool isStaged = false;
};

/// True if one of the three tensors has no elements.
bool isEmptyConv(const ConvSizes &sizes);

struct ConvTile {
  /// These sizes and this type describe the tensors after they are staged.
  ConvSizes sizes;
  DType type = DType::f32;
  /// Without it, the tile is computed by plain loops.
  std::shared_ptr<const CudnnConv> cudnn;
  /// x, w and y, or their gradients.
  TileOperand operands[3];

  bool lacksEngine() const { return !cudnn && !isEmptyConv(sizes); }
  /// Extends CudnnConv::handicap to plain loops.
  int handicap() const {
    return cudnn ? cudnn->handicap() : lacksEngine() ? 3 : 0;
  }
  /// Returns the bytes that a copy of operand `i` takes in the workspace.
  std::size_t bytesOf(int i) const;
  /// Returns the bytes of the copies of x and y that it always needs.
  std::size_t stagedBytes() const {
    return (operands[0].isStaged ? bytesOf(0) : 0) +
           (operands[2].isStaged ? bytesOf(2) : 0);
  }
};

/// Returns tiles whose results cover that of `call`. For a filter's gradient
/// they add up to it. Each further `choice` does without the engines of those
/// before it, as long as cuDNN has others.
std::vector<ConvTile> planTiles(const CudnnGpu &gpu, const ConvCall &call,
                                int choice = 0);

/// Returns the distinct engines of the tiles, in ascending order.
Dims enginesOf(const std::vector<ConvTile> &tiles);

} // namespace partita::kernels

#endif // PARTITA_KERNELS_CUDA_CONVTILES_H
